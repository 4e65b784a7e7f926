/* yaml_events: the events of a YAML text, from libyaml, with each alias replaced by the events of its anchor. Pure; one
 * owner. */
#pragma once

#include <yaml.h>

#include "base/slice.h"

/* YAML requires "? " before a key of more than 1,024 characters. */
enum { YAML_SHORT_KEY_BYTES = 1000 };

/* A tag: none or the default one (!!str, !!map, !!seq or !!merge), !!binary, or any other. */
typedef enum { YAML_ITEM_TEXT, YAML_ITEM_BINARY, YAML_ITEM_OTHER } yaml_item_tag_t;

typedef struct {
    yaml_event_type_t type;
    yaml_item_tag_t tag;
    size_t line, end_line; /* counted from 1 */
    bool is_flow;          /* the event begins a mapping or list in brackets */
    /* Scalars only. */
    char *text;
    bool is_plain; /* neither quoted nor a block */
} yaml_item_t;

typedef struct yaml_events yaml_events_t;

/* Borrows the text, which is UTF-8. */
yaml_events_t *yaml_events_new(slice_t text);
/* Nulls the pointer; accepts NULL. */
void yaml_events_destroy(yaml_events_t **self_p);
/* Reads the next event. Its text is valid until the next call. Returns NULL, or "line 3: ...", which the caller frees;
 * do not call it again after an error. */
char *yaml_events_next(yaml_events_t *self, yaml_item_t *item) __attribute__((warn_unused_result));
