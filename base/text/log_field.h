/* log_field: the typed fields of a log line. Text is always escaped, so no input can forge a field or a line. Pure.
 *
 *     outbox_log(out, LEVEL_INFO, "became leader", LOG_FIELDS(log_u64("term", term), log_hex("member-id", id)));
 *
 * Fields borrow their arguments, and a LOG_FIELDS list is valid until the end of the enclosing block. */
#pragma once

#include "base/buf.h"

typedef enum {
    LOG_FIELD_END,
    LOG_FIELD_SKIPPED,
    LOG_FIELD_BOOL,
    LOG_FIELD_I64,
    LOG_FIELD_U64,
    LOG_FIELD_HEX,
    LOG_FIELD_TEXT,
    LOG_FIELD_TEXTS,
    LOG_FIELD_LIST,
    LOG_FIELD_JSON,
} log_field_type_t;

typedef struct {
    log_field_type_t type;
    const char *name;
    uint64_t number;  /* the value, or the number of bytes or texts in `data` */
    const void *data; /* bytes, an array of texts, or a list of fields */
} log_field_t;

#define LOG_FIELDS(...) ((const log_field_t[]){__VA_ARGS__, {.type = LOG_FIELD_END}})

static inline log_field_t log_bool(const char *name, bool value)
{
    return (log_field_t){LOG_FIELD_BOOL, name, value, NULL};
}

static inline log_field_t log_i64(const char *name, int64_t value)
{
    return (log_field_t){LOG_FIELD_I64, name, (uint64_t)value, NULL};
}

static inline log_field_t log_u64(const char *name, uint64_t value)
{
    return (log_field_t){LOG_FIELD_U64, name, value, NULL};
}

/* A string of hexadecimal digits, the way etcd logs member and cluster ids. */
static inline log_field_t log_hex(const char *name, uint64_t value)
{
    return (log_field_t){LOG_FIELD_HEX, name, value, NULL};
}

static inline log_field_t log_slice(const char *name, slice_t text)
{
    return (log_field_t){LOG_FIELD_TEXT, name, text.len, text.data};
}

/* NULL is logged as an empty string. */
static inline log_field_t log_text(const char *name, const char *text)
{
    return log_slice(name, slice_str(text ? text : ""));
}

/* An array of strings. */
static inline log_field_t log_texts(const char *name, char *const *texts, size_t count)
{
    return (log_field_t){LOG_FIELD_TEXTS, name, count, texts};
}

/* Inserts the fields of another list, which may be NULL. */
static inline log_field_t log_list(const log_field_t *fields)
{
    return (log_field_t){LOG_FIELD_LIST, NULL, 0, fields};
}

/* Inserts output of base/text/json_writer.h: a nested value or, if `name` is NULL, members without braces. */
static inline log_field_t log_json(const char *name, slice_t json)
{
    return (log_field_t){LOG_FIELD_JSON, name, json.len, json.data};
}

/* Omits the field unless the condition holds. */
static inline log_field_t log_if(bool condition, log_field_t field)
{
    field.type = condition ? field.type : LOG_FIELD_SKIPPED;
    return field;
}

/* Appends the fields, which may be NULL, as JSON members without braces. `members` must be empty or hold such
 * members. */
void log_fields_append(buf_t *members, const log_field_t *fields);
