#include "actors/gateway/web/services_query.h"

#include <strings.h>

#include "base/containers/hash.h"
#include "base/text/digit.h"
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

static void swap(const void **rows, size_t i, size_t j)
{
    const void *row = rows[i];
    rows[i] = rows[j];
    rows[j] = row;
}

/* Sorts only the positions [from, to): a quicksort that skips the partitions outside them, so that a page of 10,000
 * rows takes linear time. No two rows are equal. The keyed hash keeps clients from arranging bad pivots. */
static void sort_page(const void **rows, size_t n, size_t from, size_t to, row_order_t *order)
{
    while (n > 1 && from < to && from < n) {
        swap(rows, hash_id(n) % n, n - 1);
        size_t pivot = 0;
        for (size_t i = 0; i + 1 < n; i++) {
            if (order(rows[i], rows[n - 1]) < 0) {
                swap(rows, i, pivot++);
            }
        }
        swap(rows, pivot, n - 1);
        sort_page(rows, pivot, from, to, order);
        size_t skipped = pivot + 1;
        rows += skipped;
        n -= skipped;
        from = from > skipped ? from - skipped : 0;
        to = to > skipped ? to - skipped : 0;
    }
}

size_t services_query_select(const services_query_t *query, const void **rows, size_t n,
                             row_order_t *order)
{
    size_t left = n > query->offset ? n - query->offset : 0;
    size_t count = left < query->limit ? left : query->limit;
    sort_page(rows, n, query->offset, query->offset + count, order);
    return count;
}

/* "zone=a" finds the entry zone, or one whose name ends so, if its value starts with a. */
static bool pair_matches(const instance_metadata_t *pair, const char *search)
{
    const char *equals = strchr(search, '=');
    size_t len = equals ? (size_t)(equals - search) : 0;
    size_t name_len = equals ? strlen(pair->name) : 0;
    return strcasestr(pair->name, search) || strcasestr(pair->value, search) ||
           (equals && name_len >= len &&
            strncasecmp(pair->name + name_len - len, search, len) == 0 &&
            strncasecmp(pair->value, equals + 1, strlen(equals + 1)) == 0);
}

bool services_query_matches(const services_query_t *self, const service_instance_t *instance)
{
    const char *search = self->search;
    bool matches = !search[0] || strcasestr(instance->value.address, search) ||
                   strcasestr(instance->name, search);
    for (size_t i = 0; !matches && i < instance->value.metadata_n; i++) {
        matches = pair_matches(&instance->value.metadata[i], search);
    }
    return matches;
}
