/* directory_restore: gives a freshly loaded part of the directory its suspects and its history, from the recently
 * removed instances. It works in slices, because a busy cluster removes hundreds of thousands in that time, and keeps
 * only the removals of the folders that it has not finished. Pure; one owner.
 *
 * A unit of a budget is about the work for one instance, a few microseconds. */
#pragma once

#include "actors/gateway/discovery/directory.h"

typedef struct directory_restore directory_restore_t;

/* `part` was loaded at `revision`. It and `mapping` are borrowed, and nothing else may change the part meanwhile. */
directory_restore_t *directory_restore_new(directory_t *part, const layout_mapping_t *mapping,
                                           int64_t revision);
void directory_restore_destroy(directory_restore_t **self_p);

/* Copies a removal, whose name is its full key. Removals must come in key order. Returns false if the budget was used
 * up by earlier folders; then repeat the call with the same removal. `now_ms` may be 0 while it is unknown. */
bool directory_restore_add(directory_restore_t *self, const removed_instance_t *removed,
                           uint64_t now_ms, size_t *budget);
/* Call this after the last removal, until it returns true. The part is then ready for directory_replace. Without
 * `has_all`, the folders that may lack removals get no suspects. */
bool directory_restore_finish(directory_restore_t *self, bool has_all, uint64_t now_ms,
                              size_t *budget);
