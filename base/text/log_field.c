#include "base/text/log_field.h"

#include <inttypes.h>

#include "base/text/json_writer.h"

static void write_texts(json_writer_t *json, const log_field_t *field)
{
    char *const *texts = field->data;
    json_write_open(json, field->name, '[');
    for (size_t i = 0; i < field->number; i++) {
        json_write_text(json, NULL, texts[i]);
    }
    json_write_close(json, ']');
}

void log_fields_append(buf_t *members, const log_field_t *fields)
{
    for (const log_field_t *field = fields; field && field->type != LOG_FIELD_END; field++) {
        json_writer_t json = {.out = members, .needs_comma = members->len > 0};
        switch (field->type) {
        case LOG_FIELD_END:
        case LOG_FIELD_SKIPPED: break;
        case LOG_FIELD_BOOL: json_write_bool(&json, field->name, field->number != 0); break;
        case LOG_FIELD_I64: json_write_i64(&json, field->name, (int64_t)field->number); break;
        case LOG_FIELD_U64: json_write_u64(&json, field->name, field->number); break;
        case LOG_FIELD_HEX: json_write_format(&json, field->name, "%" PRIx64, field->number); break;
        case LOG_FIELD_TEXT:
            json_write_slice(&json, field->name, slice(field->data, field->number));
            break;
        case LOG_FIELD_TEXTS: write_texts(&json, field); break;
        case LOG_FIELD_LIST: log_fields_append(members, field->data); break;
        case LOG_FIELD_JSON:
            if (field->number > 0) {
                buf_append(json_write_raw(&json, field->name), field->data, field->number);
            }
            break;
        }
    }
}
