#include "messages/yaml/yaml_events.h"

#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/yaml/yaml_diagnose.h"

#define QUOTE_THE_STAR ": put text that begins with * in quotes"

/* An anchor's events are recorded[begin] up to, but not including, recorded[end]. */
typedef struct {
    char *name;
    size_t begin, end; /* end is 0 while the value is being read */
    unsigned depth;
} yaml_anchor_t;

struct yaml_events {
    slice_t text;
    yaml_parser_t parser;
    yaml_event_t event;
    unsigned depth;
    yaml_anchor_t anchors[LIMIT_CONFIG_ANCHORS];
    size_t anchor_count, open_count;
    yaml_item_t *recorded; /* with aliases already expanded; owns the texts */
    size_t recorded_count, recorded_capacity;
    size_t replay_next, replay_end;
    size_t bytes; /* recorded and replayed so far */
};

yaml_events_t *yaml_events_new(slice_t text)
{
    yaml_events_t *self = xcalloc(1, sizeof *self);
    self->text = text;
    if (!yaml_parser_initialize(&self->parser)) {
        abort(); /* out of memory, as in xmalloc */
    }
    yaml_parser_set_input_string(&self->parser, text.len ? text.data : (const uint8_t *)"",
                                 text.len);
    yaml_parser_set_encoding(&self->parser, YAML_UTF8_ENCODING);
    return self;
}

void yaml_events_destroy(yaml_events_t **self_p)
{
    yaml_events_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    for (size_t i = 0; i < self->anchor_count; i++) {
        free(self->anchors[i].name);
    }
    for (size_t i = 0; i < self->recorded_count; i++) {
        free(self->recorded[i].text);
    }
    free(self->recorded);
    yaml_event_delete(&self->event);
    yaml_parser_delete(&self->parser);
    free(self);
}

/* libyaml often detects an error long after its cause. For an unfinished scalar or bracket, the context mark is where
 * it began. For a block mapping or list it is the first line, which says nothing about the error. */
static char *explain_syntax_error(const yaml_events_t *self)
{
    const yaml_parser_t *parser = &self->parser;
    const char *problem = parser->problem ? parser->problem : "not YAML";
    const char *context = parser->context ? parser->context : "";
    /* The diagnosis parses the text many times, which takes too long for a large import. */
    char *cause = self->text.len > LIMIT_CONFIG_FILE_BYTES
                      ? NULL
                      : yaml_diagnose_error(self->text, parser->problem_mark.line);
    if (cause) {
        return cause;
    }
    bool is_unfinished = strcmp(context, "while scanning a simple key") == 0 ||
                         strcmp(context, "while scanning a quoted scalar") == 0;
    buf_t text = {0};
    buf_printf(&text, "line %zu: %s%s%s",
               (is_unfinished ? parser->context_mark.line : parser->problem_mark.line) + 1, problem,
               *context ? " " : "", context);
    if (strncmp(context, "while parsing a flow", 20) == 0 &&
        parser->context_mark.line < parser->problem_mark.line) {
        buf_printf(&text, " that begins in line %zu", parser->context_mark.line + 1);
    }
    if (strcmp(context, "while scanning an alias") == 0) {
        buf_text(&text, QUOTE_THE_STAR);
    }
    return buf_take_text(&text);
}

static const char *anchor_of(const yaml_event_t *event)
{
    switch (event->type) {
    case YAML_SCALAR_EVENT: return (const char *)event->data.scalar.anchor;
    case YAML_SEQUENCE_START_EVENT: return (const char *)event->data.sequence_start.anchor;
    case YAML_MAPPING_START_EVENT: return (const char *)event->data.mapping_start.anchor;
    default: return NULL;
    }
}

/* If a name is defined twice, the later definition applies. Errors omit the name, because it may be a password that
 * begins with * and lacks its quotes. */
static char *begin_replay(yaml_events_t *self, const char *name, size_t line)
{
    for (size_t i = self->anchor_count; i-- > 0;) {
        const yaml_anchor_t *anchor = &self->anchors[i];
        if (strcmp(anchor->name, name) == 0) {
            self->replay_next = anchor->begin;
            self->replay_end = anchor->end;
            return anchor->end ? NULL : xasprintf("line %zu: an anchor contains itself", line);
        }
    }
    return xasprintf("line %zu: unknown anchor referenced" QUOTE_THE_STAR, line);
}

static bool is_tag(const yaml_char_t *tag, const char *name)
{
    return tag && strcmp((const char *)tag, name) == 0;
}

static yaml_item_tag_t tag_of(const yaml_char_t *tag, const char *default_tag)
{
    if (!tag || is_tag(tag, default_tag)) {
        return YAML_ITEM_TEXT;
    }
    return is_tag(tag, "tag:yaml.org,2002:binary") ? YAML_ITEM_BINARY : YAML_ITEM_OTHER;
}

static char *parse_event(yaml_events_t *self, yaml_item_t *item)
{
    yaml_event_t *event = &self->event;
    yaml_event_delete(event);
    if (!yaml_parser_parse(&self->parser, event)) {
        return explain_syntax_error(self);
    }
    *item = (yaml_item_t){.type = event->type,
                          .line = event->start_mark.line + 1,
                          .end_line = event->end_mark.line + 1};
    if (event->type == YAML_ALIAS_EVENT) {
        return begin_replay(self, (const char *)event->data.alias.anchor, item->line);
    }
    if (event->type == YAML_MAPPING_START_EVENT) {
        item->is_flow = event->data.mapping_start.style == YAML_FLOW_MAPPING_STYLE;
        item->tag = tag_of(event->data.mapping_start.tag, YAML_MAP_TAG);
    } else if (event->type == YAML_SEQUENCE_START_EVENT) {
        item->is_flow = event->data.sequence_start.style == YAML_FLOW_SEQUENCE_STYLE;
        item->tag = tag_of(event->data.sequence_start.tag, YAML_SEQ_TAG);
    } else if (event->type == YAML_SCALAR_EVENT) {
        item->text = (char *)event->data.scalar.value;
        item->is_plain = event->data.scalar.style == YAML_PLAIN_SCALAR_STYLE;
        item->tag = tag_of(event->data.scalar.tag, YAML_STR_TAG);
        /* yq spells out the tag that a plain << has anyway. */
        if (is_tag(event->data.scalar.tag, "tag:yaml.org,2002:merge") &&
            strcmp(item->text, "<<") == 0) {
            item->tag = YAML_ITEM_TEXT;
            item->is_plain = true;
        }
        if (strlen(item->text) != event->data.scalar.length) {
            return xasprintf("line %zu: zero byte in a value", item->line);
        }
    }
    const char *name = anchor_of(event);
    if (name && self->anchor_count == LIMIT_CONFIG_ANCHORS) {
        return xasprintf("line %zu: more than %d anchors", item->line, LIMIT_CONFIG_ANCHORS);
    }
    if (name) {
        self->anchors[self->anchor_count++] = (yaml_anchor_t){
            .name = xstrdup(name), .begin = self->recorded_count, .depth = self->depth};
        self->open_count++;
    }
    return NULL;
}

/* Appends the event to all open anchors, and closes the innermost one if its value ends here. */
static void record(yaml_events_t *self, const yaml_item_t *item)
{
    self->recorded = xgrow(self->recorded, &self->recorded_capacity, self->recorded_count + 1,
                           sizeof *self->recorded);
    yaml_item_t *copy = &self->recorded[self->recorded_count++];
    *copy = *item;
    copy->text = item->text ? xstrdup(item->text) : NULL;
    yaml_anchor_t *innermost = &self->anchors[self->anchor_count - 1];
    while (innermost->end != 0) {
        innermost--;
    }
    if (innermost->depth == self->depth) {
        innermost->end = self->recorded_count;
        self->open_count--;
    }
}

char *yaml_events_next(yaml_events_t *self, yaml_item_t *item)
{
    char *error = self->replay_next == self->replay_end ? parse_event(self, item) : NULL;
    if (error) {
        return error;
    }
    bool is_replayed = self->replay_next < self->replay_end;
    if (is_replayed) {
        *item = self->recorded[self->replay_next++];
    }
    self->depth +=
        item->type == YAML_MAPPING_START_EVENT || item->type == YAML_SEQUENCE_START_EVENT;
    self->depth -= item->type == YAML_MAPPING_END_EVENT || item->type == YAML_SEQUENCE_END_EVENT;
    if (self->depth > LIMIT_CONFIG_DEPTH + 1) { /* the top-level mapping does not count */
        return xasprintf("line %zu: nested too deeply", item->line);
    }
    if (is_replayed || self->open_count > 0) {
        self->bytes += sizeof *item + (item->text ? strlen(item->text) : 0);
    }
    if (self->bytes > LIMIT_CONFIG_ALIAS_BYTES) {
        return xasprintf("line %zu: anchors and aliases expand to more than %u bytes",
                         self->event.start_mark.line + 1, LIMIT_CONFIG_ALIAS_BYTES);
    }
    if (self->open_count > 0) {
        record(self, item);
    }
    return NULL;
}
