#include "actors/gateway/web/services_query.h"

#include "base/digit.h"
#include "messages/instance_set.h"
#include "messages/limits.h"
#include "net/http/http_target.h"

enum { DEFAULT_LIMIT = 100, DIGITS_MAX = 9 };

static bool read_text(slice_t value, char text[SERVICES_QUERY_TEXT_MAX + 1])
{
    if (value.len > SERVICES_QUERY_TEXT_MAX) {
        return false;
    }
    for (size_t i = 0; i < value.len; i++) {
        text[i] = (char)value.data[i];
    }
    text[value.len] = '\0';
    return strlen(text) == value.len;
}

static bool read_number(slice_t value, size_t *number)
{
    bool fits = value.len > 0 && value.len <= DIGITS_MAX;
    long read = fits ? digits_value(value.data, value.len, 10) : -1;
    *number = read < 0 ? 0 : (size_t)read;
    return read >= 0;
}

static bool read_state(slice_t value, int *state)
{
    *state = SERVICES_QUERY_ANY_STATE;
    for (int each = INSTANCE_SET_READY; each <= INSTANCE_SET_SUSPECT; each++) {
        if (slice_equal(value, slice_str(instance_set_state_name((instance_set_state_t)each)))) {
            *state = each;
        }
    }
    return value.len == 0 || *state != SERVICES_QUERY_ANY_STATE;
}

static const char *read_pair(slice_t name, slice_t value, services_query_t *out)
{
    if (slice_equal(name, slice_str("name"))) {
        return read_text(value, out->name) && instance_is_name(out->name)
                   ? NULL
                   : "name must be 1 to 255 printable ASCII characters without a slash";
    }
    if (slice_equal(name, slice_str("search"))) {
        return read_text(value, out->search) ? NULL : "search must be a text of at most 255 bytes";
    }
    if (slice_equal(name, slice_str("state"))) {
        return read_state(value, &out->state) ? NULL
                                              : "state must be ready, unready, draining or suspect";
    }
    if (slice_equal(name, slice_str("offset"))) {
        return read_number(value, &out->offset) ? NULL
                                                : "offset must be a number from 0 to 999999999";
    }
    if (slice_equal(name, slice_str("limit"))) {
        return read_number(value, &out->limit) && out->limit <= LIMIT_SERVICES_ROWS
                   ? NULL
                   : "limit must be a number from 0 to 1000";
    }
    return "unknown parameter: the parameters are name, search, state, offset and limit";
}

const char *services_query_read(slice_t query, services_query_t *out)
{
    *out = (services_query_t){.state = SERVICES_QUERY_ANY_STATE, .limit = DEFAULT_LIMIT};
    buf_t name = {0};
    buf_t value = {0};
    const char *error = NULL;
    while (!error && http_query_next(&query, &name, &value)) {
        error = read_pair(buf_slice(&name), buf_slice(&value), out);
    }
    buf_deinit(&name);
    buf_deinit(&value);
    if (!error && out->state != SERVICES_QUERY_ANY_STATE && !out->name[0]) {
        error = "state selects instances, so it needs the name of a service";
    }
    return error;
}
