#include "messages/peer/load_report.h"

#include "base/wire.h"
#include "messages/field_numbers.h"

/* More than any gateway can do in one interval, and small enough that sums over all reports cannot overflow. */
#define AMOUNT_MAX ((uint64_t)1 << 38)

/* Every field number is below 16, so each tag takes one byte. */
static size_t number_size(uint64_t value)
{
    return value ? 1 + varint_size(value) : 0;
}

static size_t name_size(slice_t name)
{
    return name.len ? 1 + varint_size(name.len) + name.len : 0;
}

static void append_name(buf_t *report, uint32_t field, slice_t name)
{
    if (name.len) {
        buf_field_bytes(report, field, name);
    }
}

void load_report_append(buf_t *report, const load_sample_t *sample)
{
    const load_source_t *source = &sample->source;
    size_t len = number_size(sample->measure) + number_size(sample->amount) +
                 number_size(sample->is_exact) + name_size(source->user) +
                 name_size(source->client) + number_size(source->scope) + name_size(source->key);
    buf_field_header(report, PB_LOAD_REPORT_SAMPLES, len);
    buf_field_u64(report, PB_LOAD_SAMPLE_MEASURE, sample->measure);
    buf_field_u64(report, PB_LOAD_SAMPLE_AMOUNT, sample->amount);
    buf_field_u64(report, PB_LOAD_SAMPLE_IS_EXACT, sample->is_exact);
    append_name(report, PB_LOAD_SAMPLE_USER, source->user);
    append_name(report, PB_LOAD_SAMPLE_CLIENT, source->client);
    buf_field_u64(report, PB_LOAD_SAMPLE_SCOPE, source->scope);
    append_name(report, PB_LOAD_SAMPLE_KEY, source->key);
}

static slice_t at_most(slice_t name, size_t len)
{
    return slice(name.data, name.len < len ? name.len : len);
}

static void read_number(const wire_field_t *field, load_sample_t *sample)
{
    uint64_t value = field->value;
    switch (field->number) {
    case PB_LOAD_SAMPLE_MEASURE:
        sample->measure = value < LOAD_MEASURES ? (load_measure_t)value : LOAD_MEASURES;
        break;
    case PB_LOAD_SAMPLE_AMOUNT: sample->amount = value < AMOUNT_MAX ? value : AMOUNT_MAX; break;
    case PB_LOAD_SAMPLE_IS_EXACT: sample->is_exact = value != 0; break;
    case PB_LOAD_SAMPLE_SCOPE:
        sample->source.scope = value <= LOAD_KEY_PREFIX ? (load_scope_t)value : LOAD_NO_KEY;
        break;
    default: break;
    }
}

static void read_name(const wire_field_t *field, load_source_t *source)
{
    switch (field->number) {
    case PB_LOAD_SAMPLE_USER: source->user = at_most(field->data, LOAD_NAME_BYTES + 1); break;
    case PB_LOAD_SAMPLE_CLIENT: source->client = at_most(field->data, LOAD_NAME_BYTES + 1); break;
    case PB_LOAD_SAMPLE_KEY: source->key = at_most(field->data, LOAD_KEY_BYTES + 1); break;
    default: break;
    }
}

static bool read_sample(slice_t rest, load_sample_t *sample)
{
    const slice_t empty = slice(rest.data, 0);
    *sample = (load_sample_t){.source = {.user = empty, .client = empty, .key = empty}};
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&rest, &field)) == 0) {
        if (field.type == WIRE_VARINT) {
            read_number(&field, sample);
        } else if (field.type == WIRE_LEN) {
            read_name(&field, &sample->source);
        }
    }
    return rc == WIRE_END;
}

bool load_report_next(slice_t *report, load_sample_t *sample)
{
    wire_field_t field;
    while (wire_next(report, &field) == 0) {
        if (field.number != PB_LOAD_REPORT_SAMPLES || field.type != WIRE_LEN) {
            continue;
        }
        if (!read_sample(field.data, sample)) {
            return false;
        }
        if (sample->measure < LOAD_MEASURES && sample->amount > 0) {
            return true;
        }
    }
    return false;
}
