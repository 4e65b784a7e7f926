/* layout and layout_map: other frameworks' values, the setting, and the names that keys get. The Kratos values follow
 * registry/registry.go and contrib/registry/etcd in its source. */
#include "messages/services/layout_map.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/prng.h"
#include "messages/limits.h"
#include "messages/services/instance_set.h"
#include "tests/support/test.h"

/* `value` has ' for ", and `expected` is "ADDRESS WEIGHT NAME=VALUE…", or "" for no instance. */
static void assert_read(const char *layout, const char *value, const char *expected)
{
    buf_t text = {0};
    for (const char *c = value; *c; c++) {
        buf_byte(&text, *c == '\'' ? '"' : (uint8_t)*c);
    }
    instance_t instance;
    int rc = layout_find(slice_str(layout))->read(buf_slice(&text), &instance);
    buf_clear(&text);
    if (rc == 0) {
        buf_printf(&text, "%s %u", instance.address, instance.weight);
        for (size_t i = 0; i < instance.metadata_n; i++) {
            buf_printf(&text, " %s=%s", instance.metadata[i].name, instance.metadata[i].value);
        }
        assert_int_equal(instance.suspect_ms, INSTANCE_SUSPECT_MS);
        instance_deinit(&instance);
    }
    buf_byte(&text, '\0');
    assert_string_equal((const char *)text.data, expected);
    buf_deinit(&text);
}

TEST(the_list_of_names_has_every_layout)
{
    for (size_t i = 0; layout_at(i); i++) {
        assert_non_null(strstr(LAYOUT_NAMES, layout_at(i)->name));
        assert_ptr_equal(layout_find(slice_str(layout_at(i)->name)), layout_at(i));
    }
}

TEST(endpoints_are_read_as_go_reads_them)
{
    assert_read("endpoints", "{'Op':0,'Addr':'h:1','Metadata':null}", "h:1 1");
    assert_read("endpoints", "{'Addr':'old:1','addr':'h:1','Op':1}", "h:1 1");
    assert_read("endpoints", "{'Addr':'h:1','Metadata':'text'}", "h:1 1 metadata=text");
    assert_read("endpoints", "{'Addr':'h:1','Metadata':{'a':'b','n':2,'f':0.1,'t':true,'o':{},'z':null}}",
                "h:1 1 a=b n=2 f=0.1 t=true");
    assert_read("endpoints", "{'Addr':'h:1','Metadata':[18446744073709551615]}", "h:1 1");
    static const char *const others[] = {"", "h:1", "[]", "'h:1'", "{'Addr':''}", "{'Addr':1}", "{'address':'h:1'}"};
    for (size_t i = 0; i < sizeof others / sizeof *others; i++) {
        assert_read("endpoints", others[i], "");
    }
}

TEST(go_zero_values_are_a_host_and_a_port_and_nothing_else)
{
    assert_read("go-zero", "10.0.0.7:8080", "10.0.0.7:8080 1");
    assert_read("go-zero", "[::1]:65535", "[::1]:65535 1");
    static const char *const others[] = {"",    "secret", ":80",   "h:",    "h:0",       "h:65536",
                                         "h:1x", "h:1\n",  "a b:1", "u@h:1", "tcp://h:1", "{'a':1}"};
    for (size_t i = 0; i < sizeof others / sizeof *others; i++) {
        assert_read("go-zero", others[i], "");
    }
}

TEST(kratos_instances_prefer_http_and_keep_the_other_endpoints)
{
    assert_read("kratos",
                "{'id':'a','name':'user','version':'v1.2','metadata':{'zone':'a','version':'x'},"
                "'endpoints':['grpc://h:9000','http://h:8000','http://h:8001']}",
                "http://h:8000 100 version=v1.2 endpoint_grpc=grpc://h:9000 endpoint_http=http://h:8000 zone=a");
    assert_read("kratos", "{'version':'','metadata':null,'endpoints':[1,'h:1','grpc://h:9?isSecure=false']}",
                "grpc://h:9?isSecure=false 100 endpoint_grpc=grpc://h:9?isSecure=false");
    assert_read("kratos", "{'version':'v1','endpoints':[]}", "");
    assert_read("kratos", "{'endpoints':'grpc://h:1'}", "");
    static const char *const weights[][2] = {{"7", "7"},   {"+7", "7"},   {"0", "0"},  {"-1", "0"},
                                             {"x", "100"}, {"1.5", "100"}, {"", "100"}, {"9999999999", "1000000"}};
    for (size_t i = 0; i < sizeof weights / sizeof *weights; i++) {
        char value[100];
        char expected[100];
        snprintf(value, sizeof value, "{'metadata':{'weight':'%s'},'endpoints':['a://h']}", weights[i][0]);
        snprintf(expected, sizeof expected, "a://h %s endpoint_a=a://h weight=%s", weights[i][1], weights[i][0]);
        assert_read("kratos", value, expected);
    }
}

static void random_text(prng_t *random, const char *alphabet, size_t len_max, char *out)
{
    size_t len = prng_below(random, len_max + 1);
    for (size_t i = 0; i < len; i++) {
        out[i] = alphabet[prng_below(random, strlen(alphabet))];
    }
    out[len] = '\0';
}

TEST(any_amount_of_metadata_stays_within_the_bounds)
{
    prng_t random = {.state = 35};
    for (int round = 0; round < 200; round++) {
        buf_t value = {0};
        buf_text(&value, "{\"Addr\":\"h:1\",\"version\":\"1\",\"endpoints\":[\"a://h\"],\"metadata\":{\"\":0");
        for (size_t n = prng_below(&random, 300); n > 0; n--) {
            char name[4];
            random_text(&random, "abcdefgh", 3, name);
            buf_printf(&value, ",\"%s\":\"%*s\"", name, round * 4, "");
        }
        buf_text(&value, "}}");
        instance_t instance;
        int rc = layout_find(slice_str(round % 2 ? "kratos" : "endpoints"))->read(buf_slice(&value), &instance);
        assert_int_equal(rc, value.len > INSTANCE_BYTES_MAX);
        assert_true(instance.metadata_n <= INSTANCE_METADATA_MAX);
        instance_deinit(&instance);
        buf_deinit(&value);
    }
}

static instance_set_reason_t reason_of_delete(const char *layout, const char *value)
{
    instance_set_t *set = instance_set_new_with_layout(layout_find(slice_str(layout)));
    instance_set_put(set, slice_str("a"), &(native_kv_t){.key = slice_str("x/a"), .value = slice_str(value)}, 1);
    instance_set_delete(set, slice_str("a"), 2, (removal_t){.cause = REMOVAL_DELETED}, 1);
    instance_set_change_t change = {0};
    while (instance_set_take_change(set, &change)) {
        shared_unref(&change.instance);
    }
    instance_set_destroy(&set);
    return change.reason;
}

TEST(a_delete_means_left_if_the_framework_deregisters_that_way)
{
    assert_int_equal(reason_of_delete("kratos", "{\"endpoints\":[\"a://h\"]}"), INSTANCE_SET_LEFT);
    assert_int_equal(reason_of_delete("endpoints", "{\"Addr\":\"h:1\"}"), INSTANCE_SET_LEFT);
    assert_int_equal(reason_of_delete("go-zero", "h:1"), INSTANCE_SET_DELETED);
}

/* ---- the setting ---- */

static const char *add(layout_map_t *map, const char *prefix)
{
    return layout_map_add(map, slice_str(prefix), slice_str("kratos"));
}

TEST(invalid_entries_say_why_they_have_no_effect)
{
    layout_map_t map = {0};
    static const char *const cases[][2] = {
        {"", "1 to 255"},        {"a b/", "printable"},       {"user.rpc", "slash"},          {"/", "/services/"},
        {"/services/", "overlaps"}, {"/subscribers/a/", "overlaps"}, {"/service-layouts/", "overlaps"}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_non_null(strstr(add(&map, cases[i][0]), cases[i][1]));
    }
    assert_non_null(strstr(layout_map_add(&map, slice_str("a/"), slice_str("Kratos")), "go-zero"));
    char prefix[300];
    for (int i = 0; i < LIMIT_LAYOUT_PREFIXES; i++) {
        snprintf(prefix, sizeof prefix, "%0255d/", i);
        assert_non_null(add(&map, prefix));
        assert_null(add(&map, prefix + 1));
    }
    assert_non_null(strstr(add(&map, "a/"), "limit"));
    layout_map_deinit(&map);
}

TEST(prefixes_never_overlap_and_each_key_finds_its_own)
{
    prng_t random = {.state = 35};
    for (int round = 0; round < 300; round++) {
        layout_map_t map = {0};
        for (int step = 0; step < 30; step++) {
            char text[8];
            random_text(&random, "ab/.", 5, text);
            strcat(text, "a/");
            const layout_mapping_t *outer = NULL;
            bool has_inner = false;
            for (size_t i = 0; i < map.n; i++) {
                outer = slice_starts_with(slice_str(text), slice_str(map.items[i].prefix)) ? &map.items[i] : outer;
                has_inner |= slice_starts_with(slice_str(map.items[i].prefix), slice_str(text));
            }
            assert_ptr_equal(layout_map_find(&map, slice_str(text)), outer);
            assert_int_equal(add(&map, text) != NULL, outer || has_inner);
        }
        layout_map_deinit(&map);
    }
}

/* ---- names ---- */

TEST(names_come_from_the_key)
{
    static const char *const cases[][4] = {
        {"/microservices/", "/microservices/user/a1", "user", "a1"},
        {"/microservices/user/", "/microservices/user/a1", "user", "a1"},
        {"user.rpc/", "user.rpc/7587", "user.rpc", "7587"},
        {"apps/", "apps/shop/cart/10.0.0.7:9", "shop.cart", "10.0.0.7:9"},
        {"apps/", "apps/cart/http://h:1/", "cart", "http:%2F%2Fh:1%2F"},
        {"apps/", "apps/my cart/\xc3\xa4%", "my%20cart", "%C3%A4%25"},
        {"apps/", "apps/cart/", NULL, NULL},
        {"apps/", "app/cart/1", NULL, NULL},
        {"//", "//1", NULL, NULL}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        layout_names_t names;
        assert_int_equal(layout_names_read(cases[i][0], slice_str(cases[i][1]), &names), cases[i][2] != NULL);
        if (cases[i][2]) {
            assert_string_equal(names.service, cases[i][2]);
            assert_string_equal(names.instance, cases[i][3]);
        }
    }
    assert_false(layout_names_read("a/", slice("a/b\0/c", 6), &(layout_names_t){0}));
}

/* If two keys had the same folder and name, deleting one would remove the other's instance. */
TEST(names_are_valid_and_the_key_can_be_rebuilt_from_them)
{
    prng_t random = {.state = 35};
    for (int round = 0; round < 5000; round++) {
        char key[400] = "p/";
        random_text(&random, round % 2 ? "a/:% \xff" : "aaaaaaa%", round % 2 ? 12 : 300, key + 2);
        layout_names_t names;
        if (!layout_names_read("p/", slice_str(key), &names)) {
            assert_true(key[strlen(key) - 1] == '/' || strlen(key) > LAYOUT_NAME_BYTES_MAX / 3);
            continue;
        }
        assert_true(instance_is_name(names.service) && instance_is_name(names.instance));
        buf_t rebuilt = {0};
        buf_append(&rebuilt, names.folder.data, names.folder.len);
        for (const char *c = names.instance; *c; c += *c == '%' ? 3 : 1) {
            buf_byte(&rebuilt, (uint8_t)(*c == '%' ? strtol((char[]){c[1], c[2], '\0'}, NULL, 16) : *c));
        }
        assert_true(slice_equal(buf_slice(&rebuilt), slice_str(key)));
        buf_deinit(&rebuilt);
    }
}
