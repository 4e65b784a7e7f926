#include "server/storage/auth_replay.h"

#include <stdlib.h>

#include "actors/applier/envelope.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "store/mvcc/write/mvcc_load.h"

static void close_store(void *object)
{
    kv_t *kv = object;
    kv_close(&kv);
}

static int copy_user(void *mvcc, slice_t name, slice_t row)
{
    return mvcc_auth_put(mvcc, AUTH_USER, name, row);
}

static int copy_role(void *mvcc, slice_t name, slice_t row)
{
    return mvcc_auth_put(mvcc, AUTH_ROLE, name, row);
}

static int copy_all(const kv_reader_t *from, mvcc_t *mvcc)
{
    auth_state_t state;
    int rc = mvcc_auth_state(from, &state);
    rc = rc ? rc : mvcc_auth_set_state(mvcc, &state);
    rc = rc ? rc : mvcc_auth_each(from, AUTH_USER, copy_user, mvcc);
    return rc ? rc : mvcc_auth_each(from, AUTH_ROLE, copy_role, mvcc);
}

bool auth_replay_init(auth_replay_t *self, const kv_reader_t *from)
{
    self->store = shared_new(kv_memory_new(), close_store);
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    int rc = mvcc_new(&mvcc, shared_object(self->store), &error);
    if (rc == 0) {
        mvcc_load_begin(mvcc);
        rc = from ? copy_all(from, mvcc) : 0;
        rc = rc ? rc : mvcc_load_end(mvcc, 1, -1);
    }
    mvcc_destroy(&mvcc);
    error = rc ? error : offline_applier_init(&self->offline, self->store, 1, NULL);
    const bool is_ready = rc == 0 && !error;
    free(error);
    return is_ready;
}

void auth_replay_deinit(auth_replay_t *self)
{
    offline_applier_deinit(&self->offline);
    shared_unref(&self->store);
}

bool auth_replay_apply(auth_replay_t *self, const entry_t *entry)
{
    envelope_t envelope;
    if (entry->type != ENTRY_NORMAL || envelope_decode(bytes_slice(entry->payload), &envelope) ||
        !operation_changes_users(envelope.op)) {
        return true;
    }
    entry_t next = *entry; /* the applier needs consecutive indexes */
    next.index = applier_applied_index(self->offline.applier) + 1;
    return offline_applier_apply(&self->offline, &next);
}

const kv_reader_t *auth_replay_reader(const auth_replay_t *self)
{
    return kv_latest(shared_object(self->store));
}
