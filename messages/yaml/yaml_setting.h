/* yaml_setting: looks up one setting in a member's configuration file, for tools that do not know the member's flags.
 * Pure. quorald decodes and parses the file with the same functions. */
#pragma once

#include "base/buf.h"
#include "messages/yaml/yaml_events.h"

/* Why quorald may take another value. It has rules for these cases, which a tool should not guess at. */
typedef enum {
    YAML_SETTING_CERTAIN,
    YAML_SETTING_AMBIGUOUS, /* the key is repeated, or its value is a list or a mapping */
    YAML_SETTING_MERGED,    /* the top level has the key "<<", or a key that is not a scalar */
    YAML_SETTING_INVALID    /* the file cannot be parsed */
} yaml_setting_doubt_t;

typedef struct {
    bool is_present; /* also if it is merged, or has no value */
    char *value;     /* NULL if it is absent, null or empty; the caller frees it */
    yaml_setting_doubt_t doubt;
} yaml_setting_t;

/* Finds a top-level key, in any case, in the first document. `name` is in lower case. */
yaml_setting_t yaml_setting_find(slice_t content, const char *name);

/* Appends the content of a YAML or JSON file, in any encoding, as a text for yaml_events_new. Returns NULL, or an error
 * that the caller frees. */
char *yaml_setting_decode(slice_t content, buf_t *out) __attribute__((warn_unused_result));
/* Returns whether a scalar leaves a setting at its default. */
bool yaml_setting_is_null(const yaml_item_t *scalar);
