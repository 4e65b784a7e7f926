/* Finds section tags that are well-formed but can never match what their author meant, such as the quotes and operators
 * of other template languages. Without these checks the proxy would silently get a file with no instances. Most
 * findings are warnings: the rest of the template works, and metadata may contain any character. */
#include "cli/service/render/template_private.h"
#include "messages/services/instance_set.h"

#define COUNT(array) (sizeof(array) / sizeof *(array))

bool template_is_state(slice_t word)
{
    for (int state = INSTANCE_SET_READY; state <= INSTANCE_SET_SUSPECT; state++) {
        if (slice_equal(word, slice_str(instance_set_state_name((instance_set_state_t)state)))) {
            return true;
        }
    }
    return false;
}

bool template_split_filter(slice_t word, slice_t *name, slice_t *value)
{
    const uint8_t *equals = memchr(word.data, '=', word.len);
    *name = slice(word.data, equals ? (size_t)(equals - word.data) : word.len);
    *value = slice_skip(word, name->len + (equals != NULL));
    return equals != NULL;
}

static const struct {
    const char *open, *close;
} quotes[] = {{"\"", "\""}, {"'", "'"}, {"`", "`"}, {"\\\"", "\\\""},
              {"“", "”"},   {"„", "“"}, {"‘", "’"}, {"«", "»"}};

/* If the word starts with a quotation mark, removes it and returns the matching closing mark. Otherwise returns an
 * empty slice. */
static slice_t open_quote(slice_t *word)
{
    for (size_t i = 0; i < COUNT(quotes); i++) {
        if (slice_starts_with(*word, slice_str(quotes[i].open))) {
            *word = slice_skip(*word, strlen(quotes[i].open));
            return slice_str(quotes[i].close);
        }
    }
    return slice_str("");
}

static slice_t unquote(slice_t word)
{
    slice_t inside = word;
    slice_t close = open_quote(&inside);
    return slice_ends_with(inside, close) ? slice(inside.data, inside.len - close.len) : word;
}

bool template_starts_with_quote(slice_t word)
{
    return open_quote(&word).len > 0;
}

bool template_starts_quoted_phrase(slice_t word, const slice_t *later, size_t later_n)
{
    slice_t close = open_quote(&word);
    for (size_t i = 0; i < later_n && !slice_ends_with(word, close); i++) {
        if (slice_ends_with(later[i], close)) {
            return true;
        }
    }
    return false;
}

bool template_matches(slice_t value, const char *text)
{
    return slice_equal(value, slice_str(text)) || slice_equal(unquote(value), slice_str(text));
}

static bool is_operator(slice_t word)
{
    static const char *const operators[] = {"=",  "==", "!=", "=~", "!~", "<",
                                            "<=", ">",  ">=", "||", "&&"};
    for (size_t i = 0; i < COUNT(operators); i++) {
        if (slice_equal(word, slice_str(operators[i]))) {
            return true;
        }
    }
    return false;
}

const char *template_check_filter(const slice_t *earlier, size_t earlier_n, slice_t word)
{
    slice_t name;
    slice_t value;
    if (!template_split_filter(word, &name, &value)) {
        return NULL;
    }
    if (name.len == 0 || slice_trim(slice_skip(name, name.len - 1), "!<>~").len == 0 ||
        slice_starts_with(value, slice_str("="))) {
        return " is not of the form NAME=VALUE; there are no other operators";
    }
    for (size_t i = 0; i < earlier_n; i++) {
        slice_t other_name;
        slice_t other_value;
        if (template_split_filter(earlier[i], &other_name, &other_value) &&
            slice_equal(name, other_name) && !slice_equal(unquote(value), unquote(other_value))) {
            return " contradicts an earlier filter: an instance must match all of them";
        }
    }
    return NULL;
}

static bool is_number(slice_t word)
{
    return slice_trim(word, "0123456789").len == 0;
}

const char *template_check_condition(const value_t *value, slice_t word)
{
    if (is_operator(word)) {
        return " is a value here, not an operator: list the values that match, separated by spaces";
    }
    if (value->kind == VALUE_STATE && !template_is_state(unquote(word))) {
        return " is not a state: use ready, unready, draining or suspect, separated by spaces";
    }
    bool needs_number = value->kind == VALUE_PORT || value->kind == VALUE_WEIGHT;
    return needs_number && !is_number(unquote(word)) ? " is not a number" : NULL;
}
