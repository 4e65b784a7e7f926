#include "actors/gateway/api/methods.h"

#include <assert.h>
#include <stddef.h>
#include <string.h>

#include "base/memory/secret.h"

static const method_info_t methods[] = {
#define X(id, service, name, type, ...) {"/" service "/" name, service, name, type},
    API_METHODS(X)
#undef X
};

/* Lengths are known at compile time, so that most paths differ before their bytes are looked at. */
static const size_t path_lens[] = {
#define X(id, service, name, type, ...) sizeof("/" service "/" name) - 1,
    API_METHODS(X)
#undef X
};

method_t method_find(const char *path, unsigned long len)
{
    for (size_t i = 0; i < METHOD_COUNT; i++) {
        if (path_lens[i] == len && memcmp(methods[i].path, path, len) == 0) {
            return (method_t)i;
        }
    }
    return METHOD_UNKNOWN;
}

const method_info_t *method_info(method_t method)
{
    assert((unsigned)method < METHOD_COUNT);
    return &methods[method];
}

bool method_takes_one_message(method_t method)
{
    rpc_type_t type = method_info(method)->type;
    return type == RPC_UNARY || type == RPC_SERVER_STREAM;
}

void method_release_request(method_t method, bytes_t **message_p)
{
    if (method == METHOD_AUTHENTICATE || method == METHOD_AUTH_USER_ADD ||
        method == METHOD_AUTH_USER_CHANGE_PASSWORD) {
        secret_wipe(bytes_slice(*message_p));
    }
    bytes_unref(message_p);
}

bool method_is_service(slice_t service)
{
    for (int m = 0; m < METHOD_COUNT; m++) {
        if (slice_equal(service, slice_str(method_info((method_t)m)->service))) {
            return true;
        }
    }
    return false;
}
