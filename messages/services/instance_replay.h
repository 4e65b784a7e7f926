/* instance_replay: instance_set_replay_removals in slices, for a thread that has other work to do. Pure; one owner. */
#pragma once

#include "messages/services/instance_set.h"

typedef struct instance_replay instance_replay_t;

/* Borrows `set` and `items`, which must not change until the replay has finished or is destroyed. */
instance_replay_t *instance_replay_new(instance_set_t *set, const removed_instance_t *items,
                                       size_t n, int64_t revision);
void instance_replay_destroy(instance_replay_t **self_p);
/* Works until *budget is used up, at about one unit per instance and pass. Returns true when it has finished and has
 * updated the set. After that, only destroy it. */
bool instance_replay_run(instance_replay_t *self, uint64_t now_ms, size_t *budget);
