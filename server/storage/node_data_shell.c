#include "server/storage/node_data_shell.h"

#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/remedies.h"
#include "server/process/node_descriptors_shell.h"
#include "server/storage/force_policy.h"
#include "server/storage/node_store_shell.h"
#include "server/storage/node_wal_shell.h"
#include "server/storage/replacement_shell.h"
#include "server/storage/restore_shell.h"
#include "store/data_dir/data_dir_join.h"
#include "store/data_dir/data_dir_reset.h"
#include "store/data_dir/restore_leftovers.h"
#include "store/wal/wal_dir.h"

typedef struct {
    node_data_t *data;
    node_wal_cfg_t wal;
    metrics_t *metrics;
    damage_t mark;   /* what the member found while it last ran */
    bool has_log;    /* it has a WAL, which may be damaged */
    bool is_damaged; /* the error of check_existing is due to damage */
} opening_t;

static char *verify_store(opening_t *self, bool *is_damaged)
{
    node_data_t *data = self->data;
    data->generations =
        node_store_new(self->wal.join->dir, self->wal.log, &self->metrics[ACTOR_APPLIER]);
    return node_store_verify(data->generations, self->wal.options, &data->recovered, self->metrics,
                             is_damaged);
}

/* Checks the data that the member already has, if any, without changing it. */
static char *check_existing(opening_t *self)
{
    const options_t *options = self->wal.options;
    data_dir_t *dir = self->wal.join->dir;
    wal_recovered_t *wal = &self->data->recovered;
    char *error = NULL;
    int rc = node_wal_read(&self->wal, wal, &error);
    self->has_log = rc != WAL_ABSENT;
    if (rc != 0 && self->has_log) {
        self->is_damaged = rc == WAL_CORRUPT && !wal->may_be_newer;
        return error;
    }
    free(error);
    rc = data_dir_load(dir, &error);
    rc = rc == 0 && !self->has_log ? data_dir_check_new(dir, &error) : rc;
    if (rc != 0) {
        /* An empty --wal-dir is more likely to be mistyped or not mounted than to have lost the log. */
        self->is_damaged = rc == DATA_DIR_CORRUPT && (self->has_log || !options->wal_dir);
        return error;
    }
    if (!self->has_log) {
        return NULL;
    }
    error = replacement_explain_mark(options, self->mark);
    self->is_damaged = error != NULL;
    error = error ? error : node_wal_check_member(&self->wal, wal);
    return error ? error : verify_store(self, &self->is_damaged);
}

/* Runs before a new WAL is created. A damaged member gets here only after its replacement has been committed. */
static char *prepare_new(void *context, bool is_founding)
{
    opening_t *self = context;
    const node_join_cfg_t *cfg = self->wal.join;
    char *error = NULL;
    int rc = self->is_damaged ? data_dir_set_aside(cfg->dir, &error) : 0;
    if (rc == 0 && self->mark != DAMAGE_NONE) {
        rc = data_dir_clear_marks(cfg->dir, &error);
    }
    /* The note would make this member a sole voter, if the restored files were deleted by hand. */
    rc = rc ? rc : data_dir_delete_note(cfg->dir, NOTE_UNCONFIRMED, &error);
    if (rc == 0 && is_founding) {
        rc = data_dir_limit(cfg->dir, &error);
    }
    return rc ? error : node_listeners_open(cfg->listeners);
}

/* Leaves the member with a verified WAL and store: those that it had, or new ones. */
static char *find_or_create(opening_t *self, bool *is_new)
{
    node_data_t *data = self->data;
    char *error = check_existing(self);
    char *leftovers = !error || self->is_damaged
                          ? restore_check_leftovers(self->wal.join->dir, &data->recovered, error)
                          : NULL;
    if (leftovers) { /* replacing the member would undo the operator's restore */
        free(error);
        return leftovers;
    }
    if (self->is_damaged) {
        generations_destroy(&data->generations); /* closes the store */
        error = replacement_run(&self->wal, &data->recovered, &error);
    } else if (!error && !self->has_log) {
        error = node_wal_create(&self->wal);
    } else if (!error) {
        error = node_wal_resume(&self->wal, &data->recovered);
    }
    *is_new = self->is_damaged || !self->has_log;
    if (error || !*is_new || node_wal_read(&self->wal, &data->recovered, &error) != 0) {
        return error;
    }
    bool is_damaged = false;
    return verify_store(self, &is_damaged);
}

/* A founder that has given up its empty cluster starts again without data, and so joins the one that is serving. */
static char *leave_empty_cluster(const node_join_cfg_t *cfg)
{
    bytes_t *note = NULL;
    char *error = NULL;
    if (data_dir_read_note(cfg->dir, NOTE_CONFLICT, &note, &error) != 0) {
        return error;
    }
    bool leaves = note && conflict_named(bytes_slice(note)) == CONFLICT_EMPTY &&
                  cfg->options->join.founders.count > 0;
    bytes_unref(&note);
    char *aside = NULL;
    error = leaves ? restore_shell_reset(cfg->dir, (data_dir_reset_cfg_t){0}, &aside) : NULL;
    if (!error && aside) {
        log_write(cfg->log, LEVEL_WARN, LOG_HERE,
                  "this member has left its empty cluster, and joins the one that is serving",
                  LOG_FIELDS(log_text("previous-data", aside)));
    }
    free(aside);
    return error;
}

/* Decides whether a member that has data may run. */
static char *check_conflicts(opening_t *self)
{
    node_data_t *data = self->data;
    const options_t *options = self->wal.options;
    char *error = force_flag_check(&data->force, &data->recovered);
    error = error ? error : replacement_explain_mark(options, self->mark);
    bytes_t *note = NULL;
    if (error || data_dir_read_note(self->wal.join->dir, NOTE_CONFLICT, &note, &error) != 0 ||
        !note) {
        return error;
    }
    data->conflict = conflict_named(bytes_slice(note));
    bytes_unref(&note);
    if (options->force_new_cluster) { /* the flag may be what has caused the conflict */
        return xasprintf("--force-new-cluster is refused, because this member is in conflict; to "
                         "keep its data and give up the cluster's, stop the other members and run "
                         "`quoralutl clear-conflict %s` first",
                         options->data_dir);
    }
    if (data->conflict == CONFLICT_REMOVED) {
        return node_join_removed(self->wal.join, REMOVED_BY_FORCE_REMEDY);
    }
    return data->conflict < CONFLICT_COUNT
               ? NULL
               : xasprintf("%s/member/CONFLICT records a conflict that this version does not know; "
                           "`quoralutl clear-conflict` deletes it",
                           options->data_dir);
}

/* The WAL is made durable before the store is opened, since a snapshot record in it may decide which generation is
 * kept. */
static char *make_writable(const opening_t *self, bool is_new)
{
    node_data_t *data = self->data;
    wal_recovered_t *wal = &data->recovered;
    const options_t *options = self->wal.options;
    char *error = options->force_new_cluster ? NULL : node_descriptors_for_members(wal);
    error = error ? error : node_wal_make_writable(&self->wal, wal, is_new);
    if (!error && options->force_new_cluster) { /* the other members have now been removed */
        error = node_descriptors_for_members(wal);
    }
    if (error || (self->mark != DAMAGE_NONE && data_dir_clear_marks(self->wal.join->dir, &error)) ||
        generations_open(data->generations, wal->generation, &data->store, &error)) {
        return error;
    }
    io_t *io = options->unsafe_no_fsync ? io_posix_unsynced() : io_posix();
    int rc = wal_disk_new(io, self->wal.dir, wal, LIMIT_WAL_SEGMENT_BYTES,
                          &self->metrics[ACTOR_WAL_WRITER], &data->disk, &error);
    if (rc) {
        return error;
    }
    wal_disk_set_space(data->disk, disk_space_of);
    return NULL;
}

static void opening_init(opening_t *self, node_data_t *data, const node_join_cfg_t *cfg,
                         metrics_t *metrics)
{
    *self = (opening_t){.data = data,
                        .wal = {.options = cfg->options,
                                .join = cfg,
                                .log = cfg->log,
                                .curve = cfg->curve,
                                .relay = cfg->relay,
                                .dir = data_dir_wal(cfg->dir),
                                .before_new = prepare_new,
                                .context = self},
                        .metrics = metrics};
}

static char *refuse_if_noted(const data_dir_t *dir, data_dir_note_t which, const char *refusal)
{
    bytes_t *note = NULL;
    char *error = NULL;
    if (data_dir_read_note(dir, which, &note, &error) == 0 && note) {
        error = xstrdup(refusal);
    }
    bytes_unref(&note);
    return error;
}

/* Decides whether `quorald recover` may use this member, without changing its data. */
static char *check_survivor(opening_t *self)
{
    const node_join_cfg_t *cfg = self->wal.join;
    wal_recovered_t *wal = &self->data->recovered;
    char *error = data_dir_check_reset(cfg->dir);
    error = error ? error : replacement_begin(cfg->options, cfg->dir, &self->mark);
    error = error ? error : check_existing(self);
    if (!error && !self->has_log) {
        return xasprintf(
            "the member in %s is empty: run this command on a member that has its data",
            cfg->options->data_dir);
    }
    error = error ? error : restore_check_leftovers(cfg->dir, wal, NULL);
    error = error ? error
                  : refuse_if_noted(
                        cfg->dir, NOTE_UNCONFIRMED,
                        "this member has just been restored, and needs no recovery: start it");
    error = error ? error
                  : refuse_if_noted(
                        cfg->dir, NOTE_CONFLICT,
                        "this member is in conflict; to keep its data and give up the cluster's, "
                        "stop the other members and run `quoralutl clear-conflict` first");
    error = error ? error : node_wal_resume(&self->wal, wal);
    return error ? error : force_check_others_stopped(cfg, wal);
}

/* The note of an interrupted recovery keeps its content. */
static int note_recovery(const data_dir_t *dir, char **error)
{
    bytes_t *note = NULL;
    int rc = data_dir_read_note(dir, NOTE_RECOVERING, &note, error);
    rc = rc ? rc : data_dir_save_note(dir, NOTE_RECOVERING, bytes_slice(note), error);
    bytes_unref(&note);
    return rc;
}

char *node_data_open_survivor(node_data_t *self, const node_join_cfg_t *cfg,
                              metrics_t metrics[ACTOR_COUNT])
{
    opening_t opening;
    opening_init(&opening, self, cfg, metrics);
    cfg->options->force_new_cluster = true; /* the checks accept the same data as for the flag */
    char *error = check_survivor(&opening);
    if (error || note_recovery(cfg->dir, &error) != 0) {
        return error;
    }
    uint64_t index = 0;
    slice_t newest = bytes_slice(wal_recovered_configuration(&self->recovered, &index));
    cfg->options->force_new_cluster =
        !force_awaits_others(newest, self->recovered.identity.member_id);
    error = make_writable(&opening, false);
    wal_disk_destroy(&self->disk); /* the command appends through node_wal_shell.h */
    return error;
}

char *node_data_open(node_data_t *self, const node_join_cfg_t *cfg, metrics_t metrics[ACTOR_COUNT])
{
    opening_t opening;
    opening_init(&opening, self, cfg, metrics);
    bool is_new = false;
    char *error = force_flag_init(&self->force, cfg);
    error = error ? error : data_dir_check_reset(cfg->dir);
    error = error ? error
                  : refuse_if_noted(cfg->dir, NOTE_RECOVERING,
                                    "`quorald recover` was interrupted: run it again, or run "
                                    "`quorald reset` if the other members are serving");
    error = error ? error : leave_empty_cluster(cfg);
    error = error ? error : replacement_begin(cfg->options, cfg->dir, &opening.mark);
    error = error ? error : find_or_create(&opening, &is_new);
    error = error || is_new ? error : check_conflicts(&opening);
    error = error ? error : make_writable(&opening, is_new);
    error = error ? error : force_flag_record(&self->force, &metrics[ACTOR_ELECTION]);
    if (!error) {
        self->set_aside = set_aside_watch_new(cfg->dir, cfg->log, &metrics[ACTOR_NONE]);
    }
    return error;
}

void node_data_deinit(node_data_t *self)
{
    force_flag_deinit(&self->force);
    set_aside_watch_destroy(&self->set_aside);
    wal_disk_destroy(&self->disk);
    wal_recovered_deinit(&self->recovered);
    shared_unref(&self->store);
    generations_destroy(&self->generations);
}
