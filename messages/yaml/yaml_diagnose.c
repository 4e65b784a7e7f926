#include "messages/yaml/yaml_diagnose.h"

#include <stdlib.h>
#include <string.h>
#include <yaml.h>

#include "base/text/confusable.h"
#include "base/xalloc.h"

static bool is_blank(uint8_t byte)
{
    return byte == ' ' || byte == '\t';
}

static slice_t without_comment(slice_t line)
{
    for (size_t i = 0; i < line.len; i++) {
        if (line.data[i] == '#' && (i == 0 || is_blank(line.data[i - 1]))) {
            return slice(line.data, i);
        }
    }
    return line;
}

static slice_t without_indent(slice_t line)
{
    while (line.len > 0 && is_blank(line.data[0])) {
        line = slice_skip(line, 1);
    }
    return line;
}

static bool begins_with(slice_t line, const char *word)
{
    return slice_starts_with(line, slice_str(word));
}

/* Finds a Unicode lookalike of a character that has a meaning in YAML. A dash has one only at the start of a line. */
static const confusable_t *find_trap(slice_t line)
{
    for (slice_t rest = line; rest.len > 0; rest = slice_skip(rest, 1)) {
        const confusable_t *trap = rest.data[0] < 0x80 ? NULL : confusable_at_start(rest);
        if (trap && (trap->kind != CONFUSABLE_DASH || rest.data == line.data)) {
            return trap;
        }
    }
    return NULL;
}

/* Matches ETCD_NAME="m1". Environment files for a shell, systemd or Docker are often mistaken for configuration
 * files. */
static bool is_assignment(slice_t line)
{
    static const char word[] = "export ";
    if (begins_with(line, word)) {
        line = without_indent(slice_skip(line, strlen(word)));
    }
    size_t len = 0;
    while (len < line.len &&
           ((line.data[len] >= 'A' && line.data[len] <= 'Z') ||
            (line.data[len] >= '0' && line.data[len] <= '9') || line.data[len] == '_')) {
        len++;
    }
    return len > 0 && len < line.len && line.data[len] == '=';
}

/* Matches "name:m1", which YAML reads as a single word. A URL such as http://a:1 does not match. */
static bool lacks_space_after_colon(slice_t line)
{
    size_t len = 0;
    while (len < line.len && ((line.data[len] | 0x20) >= 'a') && ((line.data[len] | 0x20) <= 'z')) {
        len++;
        len += len < line.len && line.data[len] == '-';
    }
    slice_t rest = slice_skip(line, len);
    return len > 0 && rest.len > 1 && rest.data[0] == ':' && !is_blank(rest.data[1]) &&
           !begins_with(rest, "://");
}

static char *explain(slice_t line, size_t number)
{
    slice_t content = without_comment(line);
    slice_t rest = without_indent(content);
    if (rest.len == 0) {
        return NULL;
    }
    const confusable_t *trap = find_trap(rest);
    if (trap) {
        return xasprintf("line %zu: found %s, which is not YAML syntax", number, trap->name);
    }
    if (memchr(content.data, '\t', content.len - rest.len)) {
        return xasprintf("line %zu: found a tab in the indentation: YAML allows only spaces",
                         number);
    }
    if (begins_with(rest, "```")) {
        return xasprintf("line %zu: found a Markdown code fence (```)", number);
    }
    if (begins_with(rest, "//") || memmem(rest.data, rest.len, " //", 3)) {
        return xasprintf("line %zu: comments begin with #, not with // or /*", number);
    }
    if (lacks_space_after_colon(rest)) {
        return xasprintf("line %zu: the colon after a key must be followed by a space", number);
    }
    if (is_assignment(rest)) {
        return xasprintf("line %zu: this is an environment variable, not YAML (\"key: value\")",
                         number);
    }
    return NULL;
}

char *yaml_diagnose_lines(slice_t text, size_t first, size_t last)
{
    char *cause = NULL;
    for (size_t number = 0; text.len > 0 && number <= last && !cause; number++) {
        slice_t line = slice_take_until(&text, '\n');
        if (number >= first) {
            cause = explain(line, number + 1);
        }
    }
    return cause;
}

/* Returns whether the parser fails at or before line `last`. An unclosed quote counts too, although the parser only
 * detects it at the end of the text. */
static bool fails(slice_t text, size_t last)
{
    yaml_parser_t parser;
    if (!yaml_parser_initialize(&parser)) {
        abort(); /* out of memory, as in xmalloc */
    }
    yaml_parser_set_input_string(&parser, text.data, text.len);
    yaml_parser_set_encoding(&parser, YAML_UTF8_ENCODING);
    bool has_error = false;
    for (bool is_done = false; !is_done;) {
        yaml_event_t event;
        has_error = !yaml_parser_parse(&parser, &event);
        is_done = has_error || event.type == YAML_STREAM_END_EVENT || event.start_mark.line > last;
        if (!has_error) {
            yaml_event_delete(&event);
        }
    }
    has_error = has_error && parser.problem &&
                (parser.problem_mark.line <= last ||
                 strcmp(parser.problem, "found unexpected end of stream") == 0);
    yaml_parser_delete(&parser);
    return has_error;
}

/* Like fails(), after blanking every line from `first` to `last` that explain() finds suspicious. */
static bool fails_without(slice_t text, size_t first, size_t last)
{
    buf_t trial = {0};
    buf_append(&trial, text.data, text.len);
    slice_t rest = text;
    for (size_t number = 0; rest.len > 0 && number <= last; number++) {
        slice_t line = slice_take_until(&rest, '\n');
        char *cause = number >= first ? explain(line, number + 1) : NULL;
        if (cause) {
            memset(trial.data + (line.data - text.data), ' ', line.len);
        }
        free(cause);
    }
    bool has_error = fails(buf_slice(&trial), last);
    buf_deinit(&trial);
    return has_error;
}

char *yaml_diagnose_error(slice_t text, size_t last)
{
    size_t first_good = 0;
    size_t first_bad = last + 1;
    if (text.len == 0 || fails_without(text, 0, last)) {
        return NULL;
    }
    while (first_bad - first_good > 1) {
        size_t middle = first_good + (first_bad - first_good) / 2;
        if (fails_without(text, middle, last)) {
            first_bad = middle;
        } else {
            first_good = middle;
        }
    }
    return yaml_diagnose_lines(text, first_good, first_good);
}
