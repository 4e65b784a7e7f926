#include "cli/service/render/template.h"

#include <stdlib.h>

#include "base/text/go_quote.h"
#include "base/text/text_lines.h"
#include "base/xalloc.h"
#include "cli/service/render/template_private.h"
#include "messages/limits.h"
#include "messages/services/instance.h"

typedef struct {
    template_t *template;
    slice_t rest; /* unparsed input */
    size_t line;
    const uint8_t *line_begin;
    size_t open[TEMPLATE_DEPTH_MAX]; /* part indexes of the open sections */
    size_t depth;
    char *error;
} template_parser_t;

/* Formats "line N: ", the quoted word and the text. The caller frees the result. */
static char *describe(const template_parser_t *self, const char *text, slice_t what)
{
    char *word = xstrndup(what.data, what.len);
    char *quoted = quoted_as_typed(word);
    char *line = xasprintf("line %zu: %s%s", self->line, what.len > 0 ? quoted : "", text);
    free(quoted);
    free(word);
    return line;
}

/* Stores the error. Returns 1, for the caller to return. */
static int fail(template_parser_t *self, const char *format, slice_t what)
{
    self->error = describe(self, format, what);
    return 1;
}

/* Does nothing if the text is NULL. */
static void warn_about(template_parser_t *self, const char *text, slice_t what)
{
    if (text) {
        char *line = describe(self, text, what);
        buf_printf(&self->template->warnings, "%s\n", line);
        free(line);
    }
}

static template_part_t *add_part(template_parser_t *self, template_part_kind_t kind)
{
    template_t *template = self->template;
    template->parts = xgrow(template->parts, &template->parts_capacity, template->parts_n + 1,
                            sizeof *template->parts);
    template_part_t *part = &template->parts[template->parts_n++];
    *part = (template_part_t){.kind = kind, .line = self->line};
    return part;
}

/* Quotation marks would become part of the name, which would then match nothing. */
static int refuse_quotes(template_parser_t *self, slice_t word)
{
    if (!template_starts_with_quote(word)) {
        return 0;
    }
    self->error = xasprintf(
        "line %zu: remove the quotation marks from %.*s: names in a template are not quoted",
        self->line, (int)word.len, (const char *)word.data);
    return 1;
}

static void add_text(template_parser_t *self, slice_t text)
{
    if (text.len > 0) {
        add_part(self, PART_TEXT)->text = text;
    }
}

/* ---- placeholders ---- */

/* Splits a tag into words and returns their number, or TEMPLATE_WORDS_MAX + 1 if there are too many. */
static size_t split(slice_t text, slice_t words[TEMPLATE_WORDS_MAX])
{
    size_t n = 0;
    for (text = slice_trim(text, " \t"); text.len > 0; text = slice_trim(text, " \t")) {
        size_t len = 0;
        while (len < text.len && text.data[len] != ' ' && text.data[len] != '\t') {
            len++;
        }
        if (n == TEMPLATE_WORDS_MAX) {
            return n + 1;
        }
        words[n++] = slice(text.data, len);
        text = slice_skip(text, len);
    }
    return n;
}

static bool is_inside_service(const template_parser_t *self, bool is_inverted)
{
    const template_part_t *outermost = self->depth ? &self->template->parts[self->open[0]] : NULL;
    return outermost && outermost->is_inverted == is_inverted;
}

static int read_value(template_parser_t *self, slice_t name, value_t *value)
{
    if (value_parse(name, value)) {
        return fail(self, " is not a property of an instance", name);
    }
    if (refuse_quotes(self, value->metadata)) {
        return 1;
    }
    return is_inside_service(self, false) ? 0
                                          : fail(self,
                                                 " is a property of an instance, so it must be "
                                                 "between {{#service NAME}} and {{/service}}",
                                                 name);
}

/* {{weight 256}} */
static int read_weight_max(template_parser_t *self, template_part_t *part, slice_t word)
{
    uint32_t number = 0;
    for (size_t i = 0; i < word.len && i < 7; i++) {
        bool is_digit = word.data[i] >= '0' && word.data[i] <= '9';
        number = is_digit ? number * 10 + (uint32_t)(word.data[i] - '0') : INSTANCE_WEIGHT_MAX + 1;
    }
    part->weight_max = number;
    return number >= 1 && number <= INSTANCE_WEIGHT_MAX
               ? 0
               : fail(self, " is not a valid maximum weight: use 1 to 1000000", word);
}

/* {{host}}, {{weight 256}}, {{metadata.title json}}, {{between ,}} */
static int read_placeholder(template_parser_t *self, const slice_t *words, size_t n)
{
    if (slice_equal(words[0], slice_str("between"))) {
        if (n != 2 || !is_inside_service(self, false)) {
            return fail(self,
                        " needs a separator without spaces, and must be inside {{#service NAME}}",
                        words[0]);
        }
        add_part(self, PART_BETWEEN)->text = words[1];
        return 0;
    }
    template_part_t *part = add_part(self, PART_VALUE);
    if (read_value(self, words[0], &part->value)) {
        return 1;
    }
    part->is_json = n == 2 && slice_equal(words[1], slice_str("json"));
    if (n == 1 || part->is_json) {
        return 0;
    }
    return n == 2 && part->value.kind == VALUE_WEIGHT
               ? read_weight_max(self, part, words[1])
               : fail(self, " is not allowed here", words[1]);
}

/* ---- sections ---- */

/* Returns the index of a service, adding it if it is new. */
static size_t add_service(template_t *self, slice_t name)
{
    for (size_t i = 0; i < self->services_n; i++) {
        if (slice_equal(name, slice_str(self->services[i]))) {
            return i;
        }
    }
    self->services = xgrow(self->services, &self->services_capacity, self->services_n + 1,
                           sizeof *self->services);
    self->services[self->services_n] = xstrndup(name.data, name.len);
    return self->services_n++;
}

/* {{#service resize ready zone=a}} */
static int open_service(template_parser_t *self, template_part_t *part)
{
    if (self->depth > 0) {
        return fail(self, " cannot be nested in another section", slice_str("service"));
    }
    for (size_t i = 0; i < part->words_n; i++) {
        if (refuse_quotes(self, part->words[i])) {
            return 1;
        }
    }
    char *name = part->words_n > 0 ? xstrndup(part->words[0].data, part->words[0].len) : NULL;
    bool is_name = instance_is_name(name);
    free(name);
    if (!is_name) {
        return fail(self, " needs a valid service name", slice_str("service"));
    }
    part->kind = PART_SERVICE;
    part->service = add_service(self->template, part->words[0]);
    if (self->template->services_n > LIMIT_TEMPLATE_SERVICES) {
        return fail(self, " exceeds the maximum number of services in a template", part->words[0]);
    }
    for (size_t i = 1; i < part->words_n; i++) {
        slice_t word = part->words[i];
        if (!memchr(word.data, '=', word.len) && !template_is_state(word)) {
            return fail(self, " is neither a state nor a NAME=VALUE metadata filter", word);
        }
        warn_about(self, template_check_filter(part->words, i - 1, word), word);
        part->words[i - 1] = part->words[i];
    }
    part->words_n--;
    return 0;
}

/* {{#state suspect draining}}, {{^metadata.zone}} */
static int open_condition(template_parser_t *self, template_part_t *part)
{
    if (read_value(self, part->text, &part->value)) {
        return 1;
    }
    if (memchr(part->text.data, '=', part->text.len)) {
        warn_about(self, " needs a space instead of the equals sign", part->text);
    }
    for (size_t i = 0; i < part->words_n; i++) {
        warn_about(self, template_check_condition(&part->value, part->words[i]), part->words[i]);
    }
    return 0;
}

static int open_section(template_parser_t *self, const slice_t *words, size_t n, bool is_inverted)
{
    if (self->depth == TEMPLATE_DEPTH_MAX) {
        return fail(self, " is nested too deeply", words[0]);
    }
    for (size_t i = 1; i < n; i++) {
        slice_t name;
        slice_t value;
        bool is_filter = template_split_filter(words[i], &name, &value);
        if (template_starts_quoted_phrase(is_filter ? value : name, words + i + 1, n - i - 1)) {
            return fail(self, " starts a value with a space, which a template cannot match",
                        words[i]);
        }
    }
    template_part_t *part = add_part(self, PART_IF);
    part->is_inverted = is_inverted;
    part->text = words[0]; /* the closing tag must repeat it */
    part->words_n = n - 1;
    memcpy(part->words, words + 1, (n - 1) * sizeof *words);
    bool is_service = slice_equal(words[0], slice_str("service"));
    if (is_service ? open_service(self, part) : open_condition(self, part)) {
        return 1;
    }
    self->open[self->depth++] = self->template->parts_n - 1;
    return 0;
}

static int close_section(template_parser_t *self, const slice_t *words, size_t n)
{
    template_part_t *begin =
        self->depth ? &self->template->parts[self->open[self->depth - 1]] : NULL;
    if (n != 1 || !begin || !slice_equal(words[0], begin->text)) {
        return fail(self, " closes a section that is not the innermost open one", words[0]);
    }
    begin->end = self->template->parts_n;
    add_part(self, PART_END);
    self->depth--;
    return 0;
}

/* ---- scanning ---- */

/* Removes the whole line of a section tag or comment that stands alone on it. */
static void drop_line(template_parser_t *self, slice_t *before)
{
    slice_t indent =
        slice(self->line_begin, (size_t)(before->data + before->len - self->line_begin));
    const uint8_t *end = self->rest.len ? memchr(self->rest.data, '\n', self->rest.len) : NULL;
    slice_t after = slice(self->rest.data, end ? (size_t)(end - self->rest.data) : self->rest.len);
    if (slice_trim(indent, " \t").len == 0 && slice_trim(after, " \t").len == 0) {
        before->len -= indent.len;
        self->rest = slice_skip(self->rest, after.len);
        if (self->rest.len > 0) {
            self->rest = slice_skip(self->rest, 1);
            self->line_begin = self->rest.data;
        }
    }
}

static int read_tag(template_parser_t *self, slice_t tag, slice_t before)
{
    slice_t inside = slice_trim(tag, " \t");
    uint8_t kind = inside.len > 0 ? inside.data[0] : 0;
    bool is_section = kind == '#' || kind == '^' || kind == '/';
    size_t line = self->line;
    if (is_section || kind == '!') {
        const uint8_t *line_begin = self->line_begin;
        drop_line(self, &before);
        line += self->line_begin != line_begin;
    }
    add_text(self, before);
    slice_t words[TEMPLATE_WORDS_MAX];
    size_t n = kind == '!' ? 0 : split(is_section ? slice_skip(inside, 1) : inside, words);
    int rc = 0;
    if (n > TEMPLATE_WORDS_MAX) {
        rc = fail(self, " is followed by too many words", words[0]);
    } else if (kind != '!' && n == 0) {
        rc = fail(self, " is an empty tag", slice_str("{{}}"));
    } else if (kind == '/') {
        rc = close_section(self, words, n);
    } else if (is_section) {
        rc = open_section(self, words, n, kind == '^');
    } else if (n > 0) {
        rc = read_placeholder(self, words, n);
    }
    self->line = line;
    return rc;
}

/* Parses the text up to the next tag, and that tag. */
static int read_next(template_parser_t *self)
{
    slice_t text = self->rest;
    size_t len = 0;
    while (len < text.len && !slice_starts_with(slice_skip(text, len), slice_str("{{"))) {
        if (text.data[len++] == '\n') {
            self->line++;
            self->line_begin = text.data + len;
        }
    }
    if (len == text.len) {
        add_text(self, text);
        self->rest.len = 0;
        return 0;
    }
    slice_t inside = slice_skip(text, len + 2);
    size_t size = 0;
    while (size < inside.len && inside.data[size] != '\n' &&
           !slice_starts_with(slice_skip(inside, size), slice_str("}}"))) {
        size++;
    }
    if (size == inside.len || inside.data[size] == '\n') {
        return fail(self, " has no closing }} on the same line", slice_str("{{"));
    }
    if (size > 0 && inside.data[0] == '{') {
        return fail(self, " has one brace too many; put a space between a literal brace and a tag",
                    slice_str("{{{"));
    }
    self->rest = slice_skip(inside, size + 2);
    return read_tag(self, slice(inside.data, size), slice(text.data, len));
}

template_t *template_parse(slice_t content, char **error_p)
{
    template_t *template = xcalloc(1, sizeof *template);
    template_parser_t parser = {.template = template, .line = 1};
    parser.error = content.len > LIMIT_TEMPLATE_BYTES ? xstrdup("the template is larger than 1 MiB")
                                                      : text_lines(content, &template->text);
    parser.rest = buf_slice(&template->text);
    parser.line_begin = parser.rest.data;
    while (!parser.error && parser.rest.len > 0 && read_next(&parser) == 0) {
    }
    if (!parser.error && parser.depth > 0) {
        const template_part_t *open = &template->parts[parser.open[parser.depth - 1]];
        parser.line = open->line;
        (void)fail(&parser, " opens a section that is never closed", open->text);
    }
    if (!parser.error && template->services_n == 0) {
        parser.error = xstrdup("the template has no {{#service NAME}} section");
    }
    *error_p = parser.error;
    if (parser.error) {
        template_destroy(&template);
    }
    return template;
}

void template_destroy(template_t **self_p)
{
    template_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    for (size_t i = 0; i < self->services_n; i++) {
        free(self->services[i]);
    }
    free(self->services);
    free(self->parts);
    buf_deinit(&self->warnings);
    buf_deinit(&self->text);
    free(self);
}

const char *template_service(const template_t *self, size_t i)
{
    return i < self->services_n ? self->services[i] : NULL;
}
