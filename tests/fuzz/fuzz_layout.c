/* Fuzzes the layout readers, the setting and the names of keys. Whatever is accepted must be valid for Quoral. */
#include <assert.h>

#include "base/text/utf8.h"
#include "messages/services/layout_map.h"
#include "tests/fuzz/input.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void read_value(slice_t value)
{
    for (size_t i = 0; layout_at(i); i++) {
        instance_t instance;
        if (layout_at(i)->read(value, &instance)) {
            continue;
        }
        assert(*instance.address && utf8_is_valid(slice_str(instance.address)));
        assert(instance.weight <= INSTANCE_WEIGHT_MAX && instance.state == INSTANCE_READY);
        for (size_t k = 0; k < instance.metadata_n; k++) {
            assert(utf8_is_valid(slice_str(instance.metadata[k].name)));
            assert(utf8_is_valid(slice_str(instance.metadata[k].value)));
            for (size_t earlier = 0; earlier < k; earlier++) {
                assert(strcmp(instance.metadata[earlier].name, instance.metadata[k].name) != 0);
            }
        }
        instance_deinit(&instance);
    }
}

static void read_framed(const char *before, slice_t value, const char *after)
{
    buf_t text = {0};
    buf_text(&text, before);
    buf_append(&text, value.data, value.len);
    buf_text(&text, after);
    read_value(buf_slice(&text));
    buf_deinit(&text);
}

/* The input has two prefixes. The remainder is tried as a key under each, and as a value or a part of one. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    slice_t input = slice(data, size);
    layout_map_t map = {0};
    (void)layout_map_add(&map, input_bytes(&input, 255), slice_str("kratos"));
    (void)layout_map_add(&map, input_bytes(&input, 15), slice_str("go-zero"));
    (void)layout_map_add(&map, slice_str("p/"), slice_str("endpoints"));
    for (size_t i = 0; i < map.n; i++) {
        buf_t key = {0};
        layout_names_t names;
        buf_text(&key, map.items[i].prefix);
        buf_append(&key, input.data, input.len);
        assert(layout_map_find(&map, buf_slice(&key)) == &map.items[i]);
        if (layout_names_read(map.items[i].prefix, buf_slice(&key), &names)) {
            assert(instance_is_name(names.service) && instance_is_name(names.instance));
            assert(names.folder.len < key.len && names.folder.data[names.folder.len - 1] == '/');
        }
        buf_deinit(&key);
    }
    layout_map_deinit(&map);
    read_value(input);
    read_framed("{\"Addr\":\"a\",\"endpoints\":[\"a://b\"],\"metadata\":", input, "}");
    read_framed("{\"endpoints\":[\"a://b\"],\"metadata\":{\"weight\":\"", input, "\"}}");
    read_framed("{\"endpoints\":[\"", input, "\"]}");
    return 0;
}
