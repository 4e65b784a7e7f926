/* auth_replay: follows only the users and roles of a stopped member through its log, with the server's applier and in
 * memory. They do not depend on keys, so this is cheap, and works even if the keys are damaged. Pure; one owner. */
#pragma once

#include "actors/applier/offline_applier.h"
#include "store/kv/kv.h"

typedef struct {
    shared_t *store;
    offline_applier_t offline;
} auth_replay_t; /* zero-initialized is closed */

/* Starts from the users and roles of `from`, or from none if it is NULL. Returns false if they cannot be read. Call
 * auth_replay_deinit in either case. */
bool auth_replay_init(auth_replay_t *self, const kv_reader_t *from);
void auth_replay_deinit(auth_replay_t *self);
/* Applies the next entry, if it concerns users or roles. After it has returned false, apply no more. */
bool auth_replay_apply(auth_replay_t *self, const entry_t *entry);
const kv_reader_t *auth_replay_reader(const auth_replay_t *self);
