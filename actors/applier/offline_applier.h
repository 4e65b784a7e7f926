/* offline_applier: runs the applier without the other actors, for commands that work on a stopped member's data. Pure
 * apart from writing the store. One owner. */
#pragma once

#include "actors/applier/applier.h"

typedef struct {
    metrics_t metrics;
    void *applier;
    outbox_t *outbox;
} offline_applier_t;

/* The arguments are those of applier_cfg_t. Returns NULL, or an error that the caller frees. Call
 * offline_applier_deinit in either case. */
char *offline_applier_init(offline_applier_t *self, shared_t *store, uint64_t member_id,
                           const bytes_t *configuration) __attribute__((warn_unused_result));
void offline_applier_deinit(offline_applier_t *self);

/* Applies the next entry, or returns false. Each entry is a batch of its own, so that a failure leaves all earlier ones
 * in the store. */
bool offline_applier_apply(offline_applier_t *self, const entry_t *entry);
/* Returns why offline_applier_apply has failed for this entry. The caller frees the text. */
char *offline_applier_failure(const offline_applier_t *self, const entry_t *entry);
