/* Log fields that identify the client of a request. Pure. */
#pragma once

#include "base/text/log_field.h"

enum { LOG_USER_BYTES_MAX = 128 };

/* Returns the field "user". The name is truncated, because the client chooses it. */
static inline log_field_t log_user(slice_t name)
{
    return log_slice(
        "user", slice(name.data, name.len < LOG_USER_BYTES_MAX ? name.len : LOG_USER_BYTES_MAX));
}

/* Returns the field "remote", which is omitted if the address is empty. */
static inline log_field_t log_remote(slice_t address)
{
    return log_if(address.len > 0, log_slice("remote", address));
}
