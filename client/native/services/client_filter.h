/* client_filter: decides which instances of a service are candidates for work (docs/concepts/services.md). Pure. A
 * filter is immutable after client_filter_init, so threads can share it. */
#pragma once

#include "client/quoral.h"
#include "messages/services/instance_set.h"

/* A zero-initialized filter matches every instance and prefers no zone. */
typedef struct {
    instance_metadata_t *metadata;
    size_t metadata_n;
    char *zone;     /* NULL if no zone is preferred */
    bool is_secure; /* only instances with a curve_key match; set after client_filter_init */
} client_filter_t;

/* The groups of candidates, best first. Work goes to the best group that is not empty. If no zone is preferred, every
 * instance counts as local. */
typedef enum {
    CLIENT_RANK_READY_LOCAL,
    CLIENT_RANK_READY_REMOTE,
    CLIENT_RANK_SUSPECT_LOCAL,
    CLIENT_RANK_SUSPECT_REMOTE,
    CLIENT_RANK_NONE, /* other metadata, weight 0, unready or draining */
} client_rank_t;

/* Copies `given`, whose `size` is not read. Returns NULL, or a static message if it is invalid; the filter is then
 * zero-initialized. */
const char *client_filter_init(client_filter_t *self, const quoral_filter_t *given)
    __attribute__((warn_unused_result));
void client_filter_deinit(client_filter_t *self);

/* Returns whether the instance has all of the filter's metadata, whatever its zone, state and weight. */
bool client_filter_matches(const client_filter_t *self, const instance_t *instance);
/* Returns whether the instance is in the preferred zone, or no zone is preferred. */
bool client_filter_is_local(const client_filter_t *self, const instance_t *instance);
client_rank_t client_filter_rank(const client_filter_t *self, const service_instance_t *instance);
/* Returns the best rank in the set, or CLIENT_RANK_NONE if it has no candidate. */
client_rank_t client_filter_best(const client_filter_t *self, const instance_set_t *set);
/* Reduces the list to `copy`, an eligible version of the instance with this name. Returns the new length. */
size_t client_filter_keep_only(const char *name, const service_instance_t **instances, size_t n,
                               service_instance_t *copy);
