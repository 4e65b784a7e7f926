/* instance: one instance of a service as its key's value says it. Pure.
 *
 *   /services/<name>/<instance>   {"address":"tcp://10.0.0.7:5555","metadata":{"zone":"a"},"weight":1,"state":"ready"}
 *
 * Everything but the address may be left out; unknown members are ignored, so that the layout can grow. "suspect_ms" is
 * written whenever it was set explicitly, even to the default time, because its presence selects the rule for suspects
 * (messages/fleet.h). */
#pragma once

#include "base/buf.h"

typedef enum {
    INSTANCE_READY,
    INSTANCE_UNREADY,  /* registered, and not able to work right now */
    INSTANCE_DRAINING, /* finishes its work and goes */
} instance_state_t;

enum {
    INSTANCE_BYTES_MAX = 65536, /* of a value; larger ones are nobody's instance */
    INSTANCE_METADATA_MAX = 64,
    INSTANCE_WEIGHT_MAX = 1000000,
    INSTANCE_SUSPECT_MS = 120000, /* unless the instance says something else */
    INSTANCE_SUSPECT_MS_MAX = 86400000,
    /* Without an explicit suspect_ms, fewer expiries than this are taken for crashes, not for a network fault. */
    INSTANCE_MASS_EXPIRY_MIN = 3,
};

typedef struct {
    char *name;
    char *value;
} instance_metadata_t;

typedef struct {
    char *address;
    instance_metadata_t metadata[INSTANCE_METADATA_MAX];
    size_t metadata_n;
    uint32_t weight; /* 0: gets nothing */
    instance_state_t state;
    uint32_t
        suspect_ms; /* how long it is still offered when it has expired with most others; 0: not at all */
    bool has_suspect_ms; /* set explicitly; otherwise suspect_ms is INSTANCE_SUSPECT_MS */
} instance_t;

/* The JSON text, appended. */
void instance_write(buf_t *out, const instance_t *instance);
/* 0, or 1: that is no instance. The instance owns its texts. */
int instance_read(slice_t value, instance_t *instance) __attribute__((warn_unused_result));
void instance_deinit(instance_t *instance);
instance_t instance_copy(const instance_t *instance);
/* The same value with another state, everything else in it as it was; appended to `out`. 0, or 1: that is no
 * instance. */
int instance_rewrite(buf_t *out, slice_t value, instance_state_t state)
    __attribute__((warn_unused_result));

/* "/services/NAME/", or NAME's instance, or "/subscribers/NAME/" with `subscriber` appended; appended to `out`. */
void instance_prefix(buf_t *out, const char *name);
void instance_key(buf_t *out, const char *name, const char *instance);
void instance_subscriber_key(buf_t *out, const char *name, const char *subscriber);
/* Whether a service or an instance may be called so: 1 to 255 printable octets, no slash. */
bool instance_is_name(const char *name);
/* What to say of one that is none. */
#define INSTANCE_NO_NAME "%s is not 1 to 255 printable ASCII characters without a slash"
