/* load_pod_template: what the pods of one deployment have in common, for load_pod.c. Pure. */
#pragma once

#include "base/buf.h"

/* What differs between pods is left as a hole: a run of one of these bytes, which occurs nowhere else. */
typedef enum {
    POD_HOLE_NAME = 0xf0,
    POD_HOLE_TOKEN, /* the suffix of the service account's volume */
    POD_HOLE_UID,
    POD_HOLE_POD_IP,
    POD_HOLE_HOST_IP,
    POD_HOLE_CONTAINER_ID,
    POD_HOLE_CREATED, /* this and the next: the low 28 bits of a varint of seconds since 1970 */
    POD_HOLE_CHANGED,
    POD_HOLE_END
} pod_hole_kind_t;
enum { POD_HOLE_BYTES_MIN = 4, POD_NAME_SUFFIX_BYTES = 5 };

size_t pod_hole_bytes(pod_hole_kind_t kind);
/* These write random text without a terminator. */
#define POD_NAME_ALPHABET "bcdfghjklmnpqrstvwxz2456789"
#define POD_HEX_ALPHABET  "0123456789abcdef"
void pod_random_text(uint64_t *random, const char *alphabet, char *out, size_t len);
void pod_random_uid(uint64_t *random, char out[36]);

/* Writes the stored value, and the key without the suffix of the pod's name. */
void pod_template_write(uint64_t seed, buf_t *key_prefix, buf_t *value);
