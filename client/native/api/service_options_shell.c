#include "client/native/api/service_options_shell.h"

#include <inttypes.h>

#include "client/native/api/client_shell.h"
#include "messages/limits.h"
#include "messages/services/instance.h"

enum {
    ADDRESS_BYTES_MAX = 1023,
    METADATA_BYTES_MAX = INSTANCE_BYTES_MAX / 8, /* escaped, an octet takes up to six */
};

/* Whether the metadata can be registered; else the reason is said. */
static bool has_metadata(const quoral_service_options_t *options)
{
    if (!options->metadata && options->metadata_n > 0) {
        return client_refuse("metadata is NULL, but metadata_n is %zu", options->metadata_n);
    }
    if (options->metadata_n > INSTANCE_METADATA_MAX) {
        return client_refuse("metadata_n is %zu, more than %d", options->metadata_n,
                             INSTANCE_METADATA_MAX);
    }
    size_t bytes = 0;
    for (size_t i = 0; i < options->metadata_n; i++) {
        const quoral_metadata_t *text = &options->metadata[i];
        if (!text->name || !text->value) {
            return client_refuse("metadata[%zu] has no %s", i, text->name ? "value" : "name");
        }
        bytes += strlen(text->name) + strlen(text->value);
    }
    return bytes < METADATA_BYTES_MAX ||
           client_refuse("metadata has %zu bytes, more than %d", bytes, METADATA_BYTES_MAX - 1);
}

bool service_options_are_usable(const quoral_service_options_t *options)
{
    if (!options) {
        return client_refuse("options is NULL");
    }
    if (!instance_is_name(options->name)) {
        return client_refuse(INSTANCE_INVALID_NAME, "name");
    }
    if (options->instance && !instance_is_name(options->instance)) {
        return client_refuse(INSTANCE_INVALID_NAME, "instance");
    }
    if (!options->address || !options->address[0]) {
        return client_refuse("address is missing");
    }
    if (strlen(options->address) > ADDRESS_BYTES_MAX) {
        return client_refuse("address has %zu bytes, more than %d", strlen(options->address),
                             ADDRESS_BYTES_MAX);
    }
    if (options->weight > INSTANCE_WEIGHT_MAX) {
        return client_refuse("weight is %d, more than %d", options->weight, INSTANCE_WEIGHT_MAX);
    }
    if (options->ttl_s < 0 || options->ttl_s > LIMIT_KEPT_LEASE_TTL_S) {
        return client_refuse("ttl_s is %" PRId64 ", which is not between 0 and %d", options->ttl_s,
                             LIMIT_KEPT_LEASE_TTL_S);
    }
    return has_metadata(options);
}
