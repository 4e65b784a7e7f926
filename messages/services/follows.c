#include "messages/services/follows.h"

#include <jansson.h>
#include <string.h>

#include "messages/services/instance.h"

static slice_t text_of(const json_t *item)
{
    return slice((const uint8_t *)json_string_value(item), json_string_length(item));
}

static bool is_unbounded(slice_t range_end)
{
    return range_end.len == 1 && range_end.data[0] == 0;
}

/* Whether the range ends within the prefix. The prefix's own range ends at the prefix with its last byte
 * incremented. */
static bool ends_within(slice_t range_end, slice_t prefix)
{
    if (prefix.len == 0 || range_end.len == 0 || slice_starts_with(range_end, prefix)) {
        return true;
    }
    return range_end.len == prefix.len &&
           memcmp(range_end.data, prefix.data, prefix.len - 1) == 0 &&
           range_end.data[prefix.len - 1] == prefix.data[prefix.len - 1] + 1;
}

static bool prefix_covers(slice_t prefix, const key_range_t *range)
{
    bool is_open = is_unbounded(range->range_end);
    return slice_starts_with(range->key, prefix) &&
           (is_open ? prefix.len == 0 : ends_within(range->range_end, prefix));
}

/* A range that ends at the key plus a zero byte contains only that key. */
static bool key_covers(slice_t key, const key_range_t *range)
{
    bool is_one = range->range_end.len == 0 || (range->range_end.len == range->key.len + 1 &&
                                                slice_starts_with(range->range_end, range->key) &&
                                                range->range_end.data[key.len] == 0);
    return slice_equal(key, range->key) && is_one;
}

static bool covers(const json_t *prefixes, const json_t *keys, const key_range_t *range)
{
    for (size_t i = 0; i < json_array_size(prefixes); i++) {
        const json_t *item = json_array_get(prefixes, i);
        if (json_is_string(item) && prefix_covers(text_of(item), range)) {
            return true;
        }
    }
    for (size_t i = 0; i < json_array_size(keys); i++) {
        const json_t *item = json_array_get(keys, i);
        if (json_is_string(item) && key_covers(text_of(item), range)) {
            return true;
        }
    }
    return false;
}

follows_t follows_check(slice_t value, const key_range_t *ranges, size_t count)
{
    instance_t instance;
    if (instance_read(value, &instance)) {
        return FOLLOWS_NO_INSTANCE;
    }
    instance_deinit(&instance);
    json_t *root = json_loadb((const char *)value.data, value.len, JSON_REJECT_DUPLICATES, NULL);
    const json_t *prefixes = json_object_get(root, "follows");
    const json_t *keys = json_object_get(root, "follows_keys");
    bool all = json_array_size(prefixes) + json_array_size(keys) > 0;
    for (size_t i = 0; i < count && all; i++) {
        all = covers(prefixes, keys, &ranges[i]);
    }
    json_decref(root);
    return all ? FOLLOWS_ALL : FOLLOWS_NOT;
}
