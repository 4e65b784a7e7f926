/* quoral/result.h: results, and what all other headers use. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#ifdef __cplusplus
extern "C" {
#endif

#define QUORAL_API      __attribute__((visibility("default")))
#define QUORAL_MUST_USE __attribute__((warn_unused_result))

/* Octets somewhere, not owned, not ended by a zero. NULL with a length of 0 is none. */
typedef struct {
    const void *data;
    size_t len;
} quoral_bytes_t;

static inline quoral_bytes_t quoral_str(const char *text)
{
    quoral_bytes_t bytes = {text, text ? strlen(text) : 0};
    return bytes;
}

/* As gRPC has them. */
typedef enum {
    QUORAL_OK = 0,
    QUORAL_CANCELLED = 1,
    QUORAL_UNKNOWN = 2,
    QUORAL_INVALID_ARGUMENT = 3,
    QUORAL_DEADLINE_EXCEEDED = 4,
    QUORAL_NOT_FOUND = 5,
    QUORAL_ALREADY_EXISTS = 6,
    QUORAL_PERMISSION_DENIED = 7,
    QUORAL_RESOURCE_EXHAUSTED = 8,
    QUORAL_FAILED_PRECONDITION = 9,
    QUORAL_ABORTED = 10,
    QUORAL_OUT_OF_RANGE = 11,
    QUORAL_UNIMPLEMENTED = 12,
    QUORAL_INTERNAL = 13,
    QUORAL_UNAVAILABLE = 14,
    QUORAL_DATA_LOSS = 15,
    QUORAL_UNAUTHENTICATED = 16
} quoral_code_t;

/* One key-value of the store. */
typedef struct {
    quoral_bytes_t key;
    quoral_bytes_t value;
    int64_t create_revision;
    int64_t mod_revision;
    int64_t version;
    int64_t lease; /* 0: none */
} quoral_kv_t;

QUORAL_API const char *quoral_version(void);
/* Why this thread's last `_new` has returned NULL, or its last `_async` not QUORAL_OK: "address is missing"; "" if a
 * `_new` has succeeded since. Valid until the next one. */
QUORAL_API const char *quoral_error(void);

typedef struct quoral_result quoral_result_t;

QUORAL_API void quoral_result_destroy(quoral_result_t **self_p);
QUORAL_API bool quoral_result_is_ok(const quoral_result_t *self);
/* Of NULL: QUORAL_INVALID_ARGUMENT. */
QUORAL_API quoral_code_t quoral_result_code(const quoral_result_t *self);
/* "" when it is ok; belongs to the result. */
QUORAL_API const char *quoral_result_text(const quoral_result_t *self);
/* It failed, and yet the store may have been changed: the connection broke, or time ran out, before the answer came.
 * The library never writes a second time by itself; whether that is right only the program knows. */
QUORAL_API bool quoral_result_may_have_happened(const quoral_result_t *self);
/* The store's revision when the request was carried out; of a cache: the map's. */
QUORAL_API int64_t quoral_result_revision(const quoral_result_t *self);
/* Key-values in it: what was found; for put and delete with `previous`: what was there. NULL past the last. */
QUORAL_API size_t quoral_result_size(const quoral_result_t *self);
QUORAL_API const quoral_kv_t *quoral_result_kv(const quoral_result_t *self, size_t i);
/* get: how many keys there are, whatever the limit; delete: how many were deleted. */
QUORAL_API int64_t quoral_result_count(const quoral_result_t *self);
/* txn: whether all conditions held; what its operations answered, NULL past the last. Belongs to the result. */
QUORAL_API bool quoral_result_succeeded(const quoral_result_t *self);
QUORAL_API const quoral_result_t *quoral_result_response(const quoral_result_t *self, size_t i);
/* The answer as it came: the protobuf message of the method. */
QUORAL_API quoral_bytes_t quoral_result_body(const quoral_result_t *self);

#ifdef __cplusplus
}
#endif
