#include "messages/yaml/yaml_setting.h"

#include <stdlib.h>
#include <strings.h>

#include "base/text/text_lines.h"
#include "base/xalloc.h"
#include "messages/yaml/yaml_json.h"
#include "messages/yaml/yaml_value.h"

typedef struct {
    const char *name;
    yaml_events_t *events;
    yaml_item_t event;
    yaml_setting_t found;
} setting_search_t;

char *yaml_setting_decode(slice_t content, buf_t *out)
{
    buf_t lines = {0};
    char *error = text_lines(content, &lines);
    yaml_from_json(buf_slice(&lines), out);
    buf_deinit(&lines);
    return error;
}

bool yaml_setting_is_null(const yaml_item_t *scalar)
{
    return *scalar->text == '\0' || (scalar->is_plain && yaml_is_null(scalar->text));
}

/* Keeps the gravest doubt. */
static void doubt(setting_search_t *self, yaml_setting_doubt_t kind)
{
    self->found.doubt = kind > self->found.doubt ? kind : self->found.doubt;
}

/* Reads the next event. Returns false if it ends a mapping or a list, or after an error. */
static bool advance(setting_search_t *self)
{
    if (self->found.doubt != YAML_SETTING_INVALID) {
        char *error = yaml_events_next(self->events, &self->event);
        doubt(self, error ? YAML_SETTING_INVALID : YAML_SETTING_CERTAIN);
        free(error);
    }
    return self->found.doubt != YAML_SETTING_INVALID &&
           self->event.type != YAML_MAPPING_END_EVENT &&
           self->event.type != YAML_SEQUENCE_END_EVENT;
}

/* Skips the node that starts at the current event. yaml_events bounds the depth. */
static void skip_node(setting_search_t *self)
{
    bool has_items = self->event.type != YAML_SCALAR_EVENT;
    while (has_items && advance(self)) {
        skip_node(self);
    }
}

/* An earlier key without a value yields to the documented spelling only. */
static void take_value(setting_search_t *self, bool is_exact)
{
    yaml_setting_t *found = &self->found;
    if (found->value || (found->is_present && !is_exact) || self->event.type != YAML_SCALAR_EVENT) {
        doubt(self, YAML_SETTING_AMBIGUOUS);
    } else if (!yaml_setting_is_null(&self->event)) {
        found->value = xstrdup(self->event.text);
    }
    found->is_present = true;
}

static void read_mapping(setting_search_t *self);

/* "<<" has a mapping, or a list of them. */
static void read_merged(setting_search_t *self)
{
    doubt(self, YAML_SETTING_MERGED);
    if (self->event.type == YAML_MAPPING_START_EVENT) {
        read_mapping(self);
    } else if (self->event.type == YAML_SEQUENCE_START_EVENT) {
        while (advance(self)) {
            read_merged(self);
        }
    }
}

static void read_mapping(setting_search_t *self)
{
    while (advance(self)) {
        bool is_scalar = self->event.type == YAML_SCALAR_EVENT;
        const char *key = is_scalar ? self->event.text : "";
        bool is_merge = strcmp(key, "<<") == 0;
        bool is_wanted = strcasecmp(key, self->name) == 0;
        bool is_exact = strcmp(key, self->name) == 0;
        doubt(self, is_scalar ? YAML_SETTING_CERTAIN : YAML_SETTING_MERGED);
        skip_node(self);
        if (!advance(self)) {
            return;
        }
        if (is_merge) {
            read_merged(self);
            continue;
        }
        if (is_wanted) {
            take_value(self, is_exact);
        }
        skip_node(self);
    }
}

yaml_setting_t yaml_setting_find(slice_t content, const char *name)
{
    buf_t text = {0};
    char *error = yaml_setting_decode(content, &text);
    setting_search_t self = {.name = name,
                             .events = yaml_events_new(buf_slice(&text)),
                             .found.doubt = error ? YAML_SETTING_INVALID : YAML_SETTING_CERTAIN};
    (void)advance(&self); /* the stream's start */
    if (advance(&self) && self.event.type == YAML_DOCUMENT_START_EVENT && advance(&self) &&
        self.event.type == YAML_MAPPING_START_EVENT) {
        read_mapping(&self);
    }
    yaml_events_destroy(&self.events);
    buf_deinit(&text);
    free(error);
    return self.found;
}
