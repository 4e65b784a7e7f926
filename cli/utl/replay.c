#include "cli/utl/replay.h"

#include <inttypes.h>
#include <stdlib.h>

#include "actors/applier/envelope.h"
#include "actors/applier/offline_applier.h"
#include "base/xalloc.h"
#include "cli/utl/loss_text.h"
#include "messages/raft_log/restore_request.h"
#include "store/wal/wal_reader.h"

typedef struct {
    salvage_replay_t *replay;
    shared_t *store;
    offline_applier_t offline;
    buf_t text;
} replay_run_t;

static void leave_open(void *kv)
{
    (void)kv;
}

static char *start_applier(replay_run_t *self)
{
    const wal_recovered_t *log = &self->replay->member->log;
    return offline_applier_init(&self->offline, self->store, log->identity.member_id,
                                log->base_configuration);
}

/* A restore is refused if its keys have changed since a revision. The applier cannot notice that events are missing. */
static bool reads_lost_events(const salvage_replay_t *replay, const envelope_t *envelope)
{
    restore_request_t restoration;
    return (envelope->op == OP_RESTORE || envelope->op == OP_RESTORE_KEYS) &&
           restore_request_parse(envelope->request, &restoration) == 0 &&
           restoration.unchanged_since < replay->history_from;
}

static void print_entry(replay_run_t *self, const char *label, const entry_t *entry)
{
    buf_clear(&self->text);
    if (loss_text_entry(&self->text, entry)) {
        fprintf(self->replay->member->out, "%s: entry %" PRIu64 ": %.*s\n", label, entry->index,
                (int)self->text.len, (const char *)self->text.data);
    }
}

/* An empty entry takes its place, because the applier needs consecutive indexes. */
static char *skip(replay_run_t *self, const entry_t *entry)
{
    salvage_replay_t *replay = self->replay;
    mvcc_head_t head;
    if (mvcc_head(kv_latest(replay->copy), &head) || head.is_partial) {
        return xasprintf("the store holds a part of entry %" PRIu64 ", which cannot be completed",
                         entry->index);
    }
    if (replay->skipped++ == 0) {
        fprintf(replay->member->out,
                "lost: all changes to keys and leases after revision %" PRId64
                ", because %s; the keys in the entries below keep their earlier values\n",
                head.revision, replay->skip_reason);
    }
    print_entry(self, "not applied", entry);
    const entry_t empty = {.index = entry->index, .term = entry->term, .time_ms = entry->time_ms};
    return offline_applier_apply(&self->offline, &empty)
               ? NULL
               : offline_applier_failure(&self->offline, entry);
}

static char *replay_entry(replay_run_t *self, const entry_t *entry)
{
    salvage_replay_t *replay = self->replay;
    envelope_t envelope;
    bool is_about_keys = entry->type == ENTRY_NORMAL &&
                         envelope_decode(bytes_slice(entry->payload), &envelope) == 0 &&
                         (operation_changes_keys(envelope.op) || envelope.op == OP_MIGRATE);
    if (is_about_keys && !replay->skip_reason && reads_lost_events(replay, &envelope)) {
        replay->skip_reason = "the next change depends on lost history";
    }
    if (is_about_keys && replay->skip_reason) {
        return skip(self, entry);
    }
    if (offline_applier_apply(&self->offline, entry)) {
        if (entry->index > replay->member->commit) {
            print_entry(self, "not known to be committed", entry);
        }
        return NULL;
    }
    bool has_copy_failed = kv_error_or(replay->copy, NULL) != NULL;
    if (!is_about_keys || !replay->has_lost_values || has_copy_failed ||
        !outbox_fatal_text(self->offline.outbox)) {
        return offline_applier_failure(&self->offline, entry);
    }
    replay->skip_reason = "the next change needs a lost value";
    offline_applier_deinit(&self->offline);
    char *error = start_applier(self);
    return error ? error : skip(self, entry);
}

char *replay_run(salvage_replay_t *self)
{
    const stopped_member_t *member = self->member;
    replay_run_t *run = xcalloc(1, sizeof *run);
    run->replay = self;
    run->store = shared_new(self->copy, leave_open);
    wal_reader_t *reader = wal_reader_new(io_posix(), member->wal_dir, &member->log);
    char *error = start_applier(run);
    while (!error && applier_applied_index(run->offline.applier) < member->last_index) {
        entries_t entries = {0};
        uint64_t next = applier_applied_index(run->offline.applier) + 1;
        if (wal_reader_read(reader, next, member->last_index, &entries, &error) == 0) {
            for (size_t i = 0; !error && i < entries.count; i++) {
                error = replay_entry(run, &entries.items[i]);
            }
        }
        entries_deinit(&entries);
    }
    wal_reader_destroy(&reader);
    offline_applier_deinit(&run->offline);
    shared_unref(&run->store);
    buf_deinit(&run->text);
    free(run);
    return error;
}
