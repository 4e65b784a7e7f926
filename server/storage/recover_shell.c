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
#include "server/storage/restore_shell.h"
#include "store/data_dir/data_dir_join.h"
#include "store/io/dir.h"
#include "store/wal/wal_reader.h"

typedef struct {
    node_join_cfg_t member;
    node_secret_t secret;
    curve_service_t *curve;
    metrics_t metrics[ACTOR_COUNT];
    node_data_t data;
    offline_applier_t offline;
    uint64_t lock_keys; /* of holders and waiters, which were deleted */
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

/* Applies the whole log, and builds the entries that end the locks and clear the checkpoints that exist afterwards. */
static char *find_locks(recover_command_t *self, entries_t *endings, uint64_t *keys)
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
    kv_t *kv = shared_object(self->data.store);
    uint64_t time_ms = entry_time_now(applier);
    bool clears = !self->member.options->keeps_checkpoints;
    if (!error && (recover_locks_entries(kv_latest(kv), time_ms, endings, keys) != 0 ||
                   (clears && recover_leases_entries(kv_latest(kv), time_ms, endings) != 0))) {
        error = xstrdup(kv_error_or(kv, DAMAGE_MALFORMED));
    }
    return error;
}

static char *end_locks(recover_command_t *self)
{
    wal_recovered_t *log = &self->data.recovered;
    const node_wal_cfg_t wal = {.dir = data_dir_wal(self->member.dir)};
    entries_t endings = {0};
    char *error = offline_applier_init(&self->offline, self->data.store, log->identity.member_id,
                                       log->base_configuration);
    error = error ? error : find_locks(self, &endings, &self->lock_keys);
    if (!error && endings.count > 0) {
        uint64_t left = 0; /* during a live move the locks are etcd's, and deletions are refused */
        error = node_wal_append_committed(&wal, log, &endings);
        error = error ? error : find_locks(self, &endings, &left);
        self->lock_keys -= left;
    }
    entries_deinit(&endings);
    offline_applier_deinit(&self->offline);
    return error;
}

static void print_outcome(const recover_command_t *self)
{
    const options_t *options = self->member.options;
    printf("The member in %s is now the only member of its cluster.\n", options->data_dir);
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
    error = error ? error : end_locks(self);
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
    free(self);
    return is_done ? 0 : 1;
}
