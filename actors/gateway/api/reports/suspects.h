/* suspects: finds the suspects of a service in one view of the store. A suspect is an instance whose lease has expired
 * but that clients still use, because most instances expired together (messages/services/instance_set.h). The result
 * includes instances that would become suspects if a few more expired now. Pure; one owner.
 *
 * Call suspects_scan until it returns 0, then suspects_put for each live instance, then suspects_finish. If nothing has
 * expired recently, only the scan has a cost. */
#pragma once

#include "actors/gateway/api/core/view.h"
#include "base/memory/memory_budget.h"
#include "messages/zmq/native_event.h"

typedef struct suspects suspects_t;

/* `now_ms` is the cluster time since 1970. The scan covers the last ten minutes or, with `scans_all`, the longest time
 * that an instance can be a suspect. The short scan is much cheaper for services with a high turnover. */
suspects_t *suspects_new(uint64_t now_ms, bool scans_all, const memory_budget_t *memory);
void suspects_destroy(suspects_t **self_p);

enum { SUSPECTS_MORE = 1, SUSPECTS_TOO_MANY = 2 };
/* Scans the next slice of removals in the key range. Every call must use the same view. Returns 0 when done, a
 * SUSPECTS_* value, or < 0. */
int suspects_scan(suspects_t *self, const view_t *view, const mvcc_interval_t *keys)
    __attribute__((warn_unused_result));
/* Adds a live instance. `name` is its key without the service's prefix. */
void suspects_put(suspects_t *self, slice_t name, const native_kv_t *kv);
void suspects_finish(suspects_t *self, int64_t revision);
/* Returns the compacted revision if the compaction may hide suspects, otherwise 0. */
int64_t suspects_unknown_through(const suspects_t *self);
/* Call this after the last suspects_put. Returns true if the scan must be repeated with `scans_all`, because instances
 * may stay suspects for longer than it covered. */
bool suspects_need_full_scan(const suspects_t *self);

/* These return the suspects, sorted by name. */
size_t suspects_count(const suspects_t *self);
const char *suspects_name(const suspects_t *self, size_t i);
