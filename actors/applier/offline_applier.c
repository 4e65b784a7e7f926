#include "actors/applier/offline_applier.h"

#include <inttypes.h>

#include "base/xalloc.h"

/* Passes a message to the applier and frees it; NULL ends a batch. The clock is fixed, and all output is dropped. */
static void step(offline_applier_t *self, msg_t *msg)
{
    applier_ops.step(self->applier, &(step_in_t){.now_us = 1, .msg = msg}, self->outbox);
    msg_free(&msg);
    actor_id_t to;
    while ((msg = outbox_take(self->outbox, &to))) {
        msg_free(&msg);
    }
    while (outbox_next_line(self->outbox)) {
    }
}

void offline_applier_deinit(offline_applier_t *self)
{
    applier_ops.destroy(&self->applier);
    outbox_destroy(&self->outbox);
}

char *offline_applier_init(offline_applier_t *self, shared_t *store, uint64_t member_id,
                           const bytes_t *configuration)
{
    const applier_cfg_t cfg = {
        .store = store,
        .origins = {1},
        .member_id = member_id,
        .start_commit = UINT64_MAX, /* stays in replay mode, so it builds no responses */
        .flush_entries = UINT64_MAX,
        .compaction_rows = 1,
        .compaction_sleep_us = 1,
        .configuration = configuration,
    };
    outbox_edge_t edges[ACTOR_COUNT];
    size_t count = 0;
    for (int to = ACTOR_NONE + 1; to < ACTOR_COUNT; to++) {
        edges[count++] = (outbox_edge_t){.to = (actor_id_t)to, .policy = EDGE_FREE};
    }
    char *error = NULL;
    self->outbox = outbox_new(ACTOR_APPLIER, edges, count);
    self->applier = applier_new(&cfg, &self->metrics, &error);
    if (self->applier) {
        step(self, msg_new(MSG_SUBSCRIBE_EVENTS)); /* no watchers, so old values are not loaded */
    }
    return error;
}

bool offline_applier_apply(offline_applier_t *self, const entry_t *entry)
{
    msg_t *msg = msg_new(MSG_COMMITTED);
    msg->u.committed.commit = entry->index;
    entries_append(&msg->u.committed.entries, entry);
    step(self, msg);
    do {
        step(self, NULL);
    } while (applier_ops.deadline(self->applier) == 0);
    return !outbox_fatal_text(self->outbox) && applier_applied_index(self->applier) == entry->index;
}

char *offline_applier_failure(const offline_applier_t *self, const entry_t *entry)
{
    const char *text = outbox_fatal_text(self->outbox);
    return xasprintf("cannot apply entry %" PRIu64 ": %s", entry->index,
                     text ? text : "this member has diverged from the other members");
}
