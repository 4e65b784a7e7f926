#include "messages/services/layout.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "base/xalloc.h"

enum {
    SCHEME_BYTES_MAX = 32,
    KRATOS_DEFAULT_WEIGHT = 100, /* selector/node/direct in Kratos */
};

#define DIGITS  "0123456789"
#define LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"

/* ---- JSON as Go reads it ---- */

/* Returns NULL if the value is too large or not JSON. Go has integers that do not fit Jansson's, so such a value is
 * parsed again with all numbers as floating point. */
static json_t *parse(slice_t value)
{
    if (value.len == 0 || value.len > INSTANCE_BYTES_MAX) {
        return NULL;
    }
    json_error_t error;
    json_t *root = json_loadb((const char *)value.data, value.len, 0, &error);
    if (!root && json_error_code(&error) == json_error_numeric_overflow) {
        root = json_loadb((const char *)value.data, value.len, JSON_DECODE_INT_AS_REAL, NULL);
    }
    return root;
}

/* Go's encoding/json ignores the case of a struct's field names, and the last match wins. */
static json_t *field(json_t *object, const char *wanted)
{
    json_t *found = NULL;
    const char *name = NULL;
    json_t *item = NULL;
    json_object_foreach(object, name, item)
    {
        found = strcasecmp(name, wanted) == 0 ? item : found;
    }
    return found;
}

/* ---- metadata ---- */

static const char *find_metadata(const instance_t *instance, const char *name)
{
    for (size_t i = 0; i < instance->metadata_n; i++) {
        if (strcmp(instance->metadata[i].name, name) == 0) {
            return instance->metadata[i].value;
        }
    }
    return NULL;
}

/* Adds a string, number or Boolean as text. The first entry with a name wins. */
static void add_metadata(instance_t *instance, const char *name, const json_t *item)
{
    bool is_scalar = json_is_string(item) || json_is_number(item) || json_is_boolean(item);
    if (!is_scalar || instance->metadata_n == INSTANCE_METADATA_MAX ||
        find_metadata(instance, name)) {
        return;
    }
    char *number =
        json_is_string(item) ? NULL : json_dumps(item, JSON_ENCODE_ANY | JSON_REAL_PRECISION(15));
    const char *text = json_is_string(item) ? json_string_value(item) : number;
    if (text) {
        instance_add_metadata(instance, name, text);
    }
    free(number);
}

static void add_all_metadata(instance_t *instance, json_t *object)
{
    const char *name = NULL;
    json_t *item = NULL;
    json_object_foreach(object, name, item)
    {
        add_metadata(instance, name, item);
    }
}

/* ---- the readers ---- */

static const instance_t defaults = {.weight = 1, .suspect_ms = INSTANCE_SUSPECT_MS};

/* etcd's clientv3/naming/endpoints: {"Op":0,"Addr":"10.0.0.7:9000","Metadata":ANYTHING}. Its own reader ignores Op,
 * and its resolver has no weights. */
static int read_endpoints(slice_t value, instance_t *instance)
{
    *instance = defaults;
    json_t *root = parse(value);
    const char *address = json_string_value(field(root, "Addr"));
    if (address && *address) {
        json_t *metadata = field(root, "Metadata");
        instance->address = xstrdup(address);
        add_all_metadata(instance, metadata);
        add_metadata(instance, "metadata", metadata);
    }
    json_decref(root);
    return !instance->address;
}

/* go-zero's core/discov: "10.0.0.7:9000". Its publisher accepts any text, so the check keeps other values under a
 * mapped prefix from being published as addresses. */
static int read_go_zero(slice_t value, instance_t *instance)
{
    *instance = defaults;
    if (!instance_is_host_and_port(value)) {
        return 1;
    }
    instance->address = xstrndup(value.data, value.len);
    return 0;
}

/* Kratos parses the metadata entry "weight" as a decimal integer, and uses its default if that fails. */
static uint32_t kratos_weight(const char *text)
{
    const char *digits = text ? text + (*text == '+' || *text == '-') : "";
    if (!*digits || strspn(digits, DIGITS) != strlen(digits)) {
        return KRATOS_DEFAULT_WEIGHT;
    }
    long long weight = strtoll(text, NULL, 10);
    return weight < 0 ? 0 : weight > INSTANCE_WEIGHT_MAX ? INSTANCE_WEIGHT_MAX : (uint32_t)weight;
}

/* Records each endpoint as the metadata entry "endpoint_SCHEME", and returns the one that becomes the address, or NULL.
 * HTTP is preferred, because that is what proxies and Prometheus speak. */
static const char *add_kratos_endpoints(instance_t *instance, const json_t *endpoints)
{
    const char *first = NULL;
    const char *http = NULL;
    for (size_t i = 0; i < json_array_size(endpoints); i++) {
        const json_t *item = json_array_get(endpoints, i);
        const char *url = json_is_string(item) ? json_string_value(item) : "";
        size_t len = strspn(url, LETTERS DIGITS "+-.");
        if (len == 0 || len > SCHEME_BYTES_MAX || strncmp(url + len, "://", 3) != 0) {
            continue;
        }
        char name[sizeof "endpoint_" + SCHEME_BYTES_MAX];
        snprintf(name, sizeof name, "endpoint_%.*s", (int)len, url);
        add_metadata(instance, name, item);
        bool is_http = strcmp(name, "endpoint_http") == 0 || strcmp(name, "endpoint_https") == 0;
        first = first ? first : url;
        http = is_http && !http ? url : http;
    }
    return http ? http : first;
}

/* Kratos's registry.ServiceInstance: {"id":…,"name":…,"version":"v1","metadata":{…},"endpoints":["grpc://…"]}. */
static int read_kratos(slice_t value, instance_t *instance)
{
    *instance = defaults;
    json_t *root = parse(value);
    json_t *version = field(root, "version");
    json_t *metadata = field(root, "metadata");
    if (json_string_length(version) > 0) {
        add_metadata(instance, "version", version);
    }
    const char *address = add_kratos_endpoints(instance, field(root, "endpoints"));
    if (address) {
        instance->address = xstrdup(address);
        instance->weight = kratos_weight(json_string_value(json_object_get(metadata, "weight")));
        add_all_metadata(instance, metadata);
    } else {
        instance_deinit(instance);
    }
    json_decref(root);
    return !instance->address;
}

/* ---- the table ---- */

static const layout_t layouts[] = {
    {.name = "endpoints", .read = read_endpoints, .leaves_by_delete = true},
    {.name = "go-zero", .read = read_go_zero},
    {.name = "kratos", .read = read_kratos, .leaves_by_delete = true},
};

const layout_t *layout_at(size_t i)
{
    return i < sizeof layouts / sizeof *layouts ? &layouts[i] : NULL;
}

const layout_t *layout_find(slice_t name)
{
    size_t i = 0;
    while (layout_at(i) && !slice_equal(name, slice_str(layout_at(i)->name))) {
        i++;
    }
    return layout_at(i);
}
