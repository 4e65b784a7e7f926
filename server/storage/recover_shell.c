#include "server/storage/recover_shell.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "actors/applier/offline_applier.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "messages/damage.h"
#include "messages/raft_log/entry_time.h"
#include "server/process/node_descriptors_shell.h"
#include "server/security/node_secret_shell.h"
#include "server/security/node_tls_shell.h"
#include "server/storage/node_data_shell.h"
#include "server/storage/node_wal_shell.h"
#include "server/storage/recover_leases.h"
#include "server/storage/recover_locks.h"
#include "server/storage/recover_snapshot_shell.h"
#include "server/storage/restore_shell.h"
#include "store/data_dir/data_dir_join.h"
#include "store/io/dir.h"
#include "store/mvcc/meta/live_move.h"
#include "store/mvcc/write/mvcc_load.h"
#include "store/wal/wal_reader.h"

/* If the clock is behind the store's revision, a recovery skips this many, as etcd recommends for a restore. */
enum { FALLBACK_REVISIONS = 1000000000 };

typedef struct {
    node_join_cfg_t member;
    node_secret_t secret;
    curve_service_t *curve;
    metrics_t metrics[ACTOR_COUNT];
    node_data_t data;
    offline_applier_t offline;
    bool is_copying;    /* the store is an unfinished copy of etcd, whose revisions it must keep */
    char *snapshot;     /* its path; NULL if none was saved */
    uint64_t lock_keys; /* of holders and waiters, which were deleted */
    int64_t revision;   /* the raised one; 0 if it was kept */
} recover_command_t;

static void log_about_keys(void *context, log_level_t level, const char *text,
                           const log_field_t *fields)
{
    log_write(context, level, LOG_HERE, text, fields);
}

/* The other members answer only a process that has this member's peer credentials. */
static char *load_peer_credentials(recover_command_t *self)
{
    node_join_cfg_t *member = &self->member;
    const options_t *options = member->options;
    char *error = node_secret_init(&self->secret, options);
    const curve_cfg_t curve = {.secret_key = {[CURVE_PEER] = options->peer_curve_secret_key},
                               .allowed_keys = {[CURVE_PEER] = options->peer_curve_allowed_keys},
                               .secret = self->secret.shared,
                               .metrics = &self->metrics[ACTOR_NONE],
                               .log = log_about_keys,
                               .log_context = member->log};
    error = error ? error : node_secret_guard_data(options, member->dir);
    error = error ? error : curve_start(&curve, &self->curve);
    member->curve = curve_domain(self->curve, CURVE_PEER);
    return error ? error
                 : node_tls_open_relay(options, self->secret.ca, member->log, curve.metrics,
                                       &member->relay);
}

static char *open_member(recover_command_t *self)
{
    node_join_cfg_t *member = &self->member;
    options_t *options = member->options;
    if (options->force_new_cluster) {
        return xstrdup("remove --force-new-cluster first, or it acts again when the member starts");
    }
    if (dir_is_missing(io_posix(), options->data_dir)) {
        return xasprintf("%s does not exist: run this command on a member that has its data",
                         options->data_dir);
    }
    options->gateways = 1; /* the default is derived only for a member that serves */
    const log_options_t warnings = {.level = LEVEL_WARN,
                                    .console = true,
                                    .outputs = (char *[]){(char[]){"stderr"}},
                                    .output_count = 1};
    char *error = restore_shell_become_owner(options->data_dir);
    error = error ? error : restore_shell_lock(options, &member->dir);
    error = error ? error : log_open(&warnings, &member->log);
    error =
        error ? error : node_descriptors_begin(options, member->log, &self->metrics[ACTOR_NONE]);
    error = error ? error : load_peer_credentials(self);
    return error ? error : node_data_open_survivor(&self->data, member, self->metrics);
}

/* Timestamps never decrease along a log, and a log from before LEVEL_REVISION_TIME has none. */
static uint64_t entry_time_now(const applier_t *applier)
{
    uint64_t latest_ms = applier_latest_ms(applier);
    uint64_t now_ms = entry_time_era(latest_ms) * ENTRY_ERA_MS + clock_unix_us() / 1000;
    return latest_ms != 0 && now_ms > latest_ms ? now_ms : latest_ms;
}

static kv_t *store_of(const recover_command_t *self)
{
    return shared_object(self->data.store);
}

static char *store_error(const recover_command_t *self, int rc)
{
    if (rc == KV_LATER) {
        return xstrdup("not enough disk space or file descriptors to flush the store");
    }
    return rc ? xstrdup(kv_error_or(store_of(self), DAMAGE_MALFORMED)) : NULL;
}

static char *apply_log(recover_command_t *self)
{
    const wal_recovered_t *log = &self->data.recovered;
    const applier_t *applier = self->offline.applier;
    uint64_t last = wal_recovered_last_index(log);
    wal_reader_t *reader = wal_reader_new(io_posix(), data_dir_wal(self->member.dir), log);
    char *error = NULL;
    while (!error && applier_applied_index(applier) < last) {
        entries_t span = {0};
        int rc = wal_reader_read(reader, applier_applied_index(applier) + 1, last, &span, &error);
        for (size_t i = 0; rc == 0 && !error && i < span.count; i++) {
            if (!offline_applier_apply(&self->offline, &span.items[i])) {
                error = offline_applier_failure(&self->offline, &span.items[i]);
            }
        }
        entries_deinit(&span);
    }
    wal_reader_destroy(&reader);
    return error;
}

static char *save_history(recover_command_t *self)
{
    const options_t *options = self->member.options;
    live_move_t move;
    char *error = store_error(self, live_move_read(kv_latest(store_of(self)), &move));
    self->is_copying = !error && live_move_is_copying(&move);
    if (error || self->is_copying || options->skips_snapshot) {
        return error;
    }
    const char *target = options->snapshot_dir ? options->snapshot_dir : options->data_dir;
    return recover_snapshot_save(self->member.dir, store_of(self), target, &self->snapshot);
}

/* Also clears the leases' checkpoints. During a live move the locks are etcd's. */
static char *end_locks(recover_command_t *self, const node_wal_cfg_t *wal)
{
    const kv_reader_t *store = kv_latest(store_of(self));
    uint64_t time_ms = entry_time_now(self->offline.applier);
    entries_t entries = {0};
    int rc = 0;
    if (!self->is_copying) {
        rc = recover_locks_entries(store, time_ms, &entries, &self->lock_keys);
    }
    if (rc == 0 && !self->member.options->keeps_checkpoints) {
        rc = recover_leases_entries(store, time_ms, &entries);
    }
    char *error = store_error(self, rc);
    if (!error && entries.count > 0) {
        error = node_wal_append(wal, &self->data.recovered, &entries);
    }
    entries_deinit(&entries);
    return error ? error : apply_log(self);
}

/* Clients may have seen revisions that the survivor lacks. If those were used again, watchers would miss changes, and
 * fencing tokens would fall. */
static char *raise_revision(recover_command_t *self)
{
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    if (!self->is_copying && mvcc_new(&mvcc, store_of(self), &error) == 0) {
        int64_t old = mvcc_current(mvcc)->revision;
        int64_t by_clock = restore_shell_clock_revision();
        self->revision = by_clock > old ? by_clock : old + FALLBACK_REVISIONS;
        error = store_error(self, mvcc_load_raise_revision(mvcc, self->revision));
    }
    mvcc_destroy(&mvcc);
    return error;
}

/* Each step can be repeated after a crash. */
static char *rewrite_member(recover_command_t *self)
{
    wal_recovered_t *log = &self->data.recovered;
    const node_wal_cfg_t wal = {.dir = data_dir_wal(self->member.dir)};
    char *error = offline_applier_init(&self->offline, self->data.store, log->identity.member_id,
                                       log->base_configuration);
    error = error ? error : apply_log(self);
    error = error ? error : save_history(self);
    error = error ? error : end_locks(self, &wal);
    offline_applier_deinit(&self->offline);
    error = error ? error : raise_revision(self);
    error = error ? error : store_error(self, kv_flush(store_of(self)));
    return error ? error : node_wal_discard(&wal, log);
}

static void print_outcome(const recover_command_t *self)
{
    const options_t *options = self->member.options;
    printf("The member in %s is now the only member of its cluster.\n", options->data_dir);
    if (self->revision) {
        printf("Raised the revision to %" PRId64 " and compacted, so that watchers reload.\n",
               self->revision);
    }
    if (self->snapshot) {
        printf("Saved the history to %s. Delete it when you have nothing to undo.\n",
               self->snapshot);
    }
    if (self->lock_keys) {
        printf("Ended its locks and elections, which may have changed hands "
               "(holders and waiters: %" PRIu64 ").\n",
               self->lock_keys);
    }
    printf("Start it. Run `quorald reset` on every other member that has data, then %s.\n",
           options->join.founders.count > 0 ? "start them too" : "add them again as learners");
}

int recover_shell_run(options_t *options)
{
    recover_command_t *self = xcalloc(1, sizeof *self);
    self->member.options = options;
    char *error = open_member(self);
    error = error ? error : rewrite_member(self);
    bool is_done = !error && data_dir_delete_note(self->member.dir, NOTE_RECOVERING, &error) == 0;
    node_data_deinit(&self->data);
    tls_relay_destroy(&self->member.relay);
    curve_stop(&self->curve);
    node_descriptors_end();
    node_secret_deinit(&self->secret);
    data_dir_close(&self->member.dir);
    log_close(&self->member.log);
    if (is_done) {
        print_outcome(self);
    } else {
        fprintf(stderr, "Error: %s\n", error);
    }
    free(error);
    free(self->snapshot);
    free(self);
    return is_done ? 0 : 1;
}
