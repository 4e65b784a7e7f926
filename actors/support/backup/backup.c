#include "actors/support/backup/backup.h"

#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <openssl/evp.h>
#include <stdlib.h>
#include <string.h>

#include "actors/support/backup/backup_files.h"
#include "actors/support/backup/backup_names.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "store/etcd/export.h"
#include "store/mvcc/meta/live_move.h"
#include "store/mvcc/meta/repairs.h"
#include "base/time/time_units.h"

enum {
    PIECE_BYTES = 1 << 20,
    RETRY_S = 300,
    TIMEOUT_MIN_S = 10, /* an election or a busy disk must not fail a backup */
    HISTORY_WAIT_S = 5,
    POLL_US = 50000,
    CLOCK_CHECK_S = 10,
    CLOCK_STEP_S = 60, /* smaller corrections do not change the schedule */
};

typedef enum { WAITING, CATCHING_UP, WRITING, CHECKING } backup_state_t;

struct backup {
    backup_cfg_t cfg;
    char *directory;
    backup_files_t files;
    metrics_t *metrics;
    bool is_stopped;
    shared_t *store; /* NULL until the first RESTORED */
    backup_state_t state;
    uint64_t due_us; /* WAITING and CATCHING_UP */
    uint64_t began_us;
    bool has_completed;
    uint64_t completed_began_us; /* of the last backup that this process has completed */
    uint64_t clock_check_us;     /* when to look for a step of the wall clock */
    uint64_t clock_offset_us;    /* the clock's setting on which the schedule is based */
    uint64_t attempt; /* counts the backups that have begun, and is the ID of their READs */
    bool is_asking;   /* a READ is unanswered, possibly that of an earlier attempt */
    /* CATCHING_UP */
    bool has_read_index;
    uint64_t read_index;
    /* WRITING */
    shared_t *source; /* the store that is being exported */
    kv_snapshot_t *snapshot;
    etcd_export_t *export;
    int64_t revision;
    /* WRITING and CHECKING */
    uint64_t history_id;
    char *temp_path;
    io_file_t *file;
    uint64_t written;
    uint64_t checked;
    EVP_MD_CTX *digest;
};

backup_t *backup_new(const backup_cfg_t *cfg, metrics_t *metrics)
{
    backup_t *self = xcalloc(1, sizeof *self);
    self->cfg = *cfg;
    self->directory = cfg->directory ? xstrdup(cfg->directory) : NULL;
    self->files =
        (backup_files_t){.io = cfg->io, .directory = self->directory, .member_id = cfg->member_id};
    self->metrics = metrics;
    return self;
}

static uint64_t unix_s(const backup_t *self, uint64_t at_us, uint64_t now_us)
{
    return (at_us + wall_clock_offset_us(&self->cfg.clock, now_us)) / US_PER_S;
}

/* ---- ending a backup ---- */

static void stop_reading(backup_t *self)
{
    etcd_export_destroy(&self->export);
    kv_snapshot_destroy(&self->snapshot);
    shared_unref(&self->source);
}

/* Returns to WAITING, and deletes the temporary file if there is one. */
static void reset(backup_t *self)
{
    stop_reading(self);
    EVP_MD_CTX_free(self->digest);
    self->digest = NULL;
    (void)io_close(self->cfg.io, &self->file);
    if (self->temp_path) {
        (void)io_remove(self->cfg.io, self->temp_path);
    }
    free(self->temp_path);
    self->temp_path = NULL;
    self->state = WAITING;
}

static uint64_t retry_delay_us(const backup_t *self)
{
    return earlier((uint64_t)RETRY_S * US_PER_S, self->cfg.interval_us);
}

uint64_t backup_timeout_us(uint64_t interval_us)
{
    uint64_t min_us = (uint64_t)TIMEOUT_MIN_S * US_PER_S;
    return interval_us < min_us ? min_us : earlier((uint64_t)RETRY_S * US_PER_S, interval_us);
}

static const char *error_text(int rc)
{
    switch (-rc) {
    case ETIMEDOUT: return "the directory does not respond";
    case ECHILD: return "the quoral-backup process is not running; restart this member";
    default: return strerror(-rc);
    }
}

/* Logs the failure and schedules a retry. `rc` is a negative errno, or 0 if `what` is the whole reason. */
static void fail(backup_t *self, const char *what, int rc, uint64_t now_us, outbox_t *out)
{
    reset(self);
    char *text = rc ? xasprintf("%s: %s", what, error_text(rc)) : xstrdup(what);
    outbox_log(out, LEVEL_WARN, "scheduled backup failed; will retry",
               LOG_FIELDS(log_text("directory", self->directory), log_text("error", text)));
    free(text);
    self->due_us = now_us + retry_delay_us(self);
    metrics_set(self->metrics, METRIC_BACKUP_RESULT, METRIC_FAILED);
}

/* ---- the schedule ---- */

/* Returns when the next backup is due according to the files: one interval after the newest, so that restarts do not
 * affect the schedule. */
static uint64_t read_schedule(backup_t *self, uint64_t now_us)
{
    uint64_t newest_s = 0;
    bool has_future = false;
    uint64_t now_s = unix_s(self, now_us, now_us);
    uint64_t interval_s = self->cfg.interval_us / US_PER_S;
    self->clock_offset_us = wall_clock_offset_us(&self->cfg.clock, now_us);
    if (backup_files_newest(&self->files, now_s, &newest_s, &has_future) != 0) {
        return now_us;
    }
    metrics_set(self->metrics, METRIC_BACKUP_LAST,
                self->has_completed ? unix_s(self, self->completed_began_us, now_us) : newest_s);
    if (has_future) { /* a machine that has just booted may not have set its clock yet */
        return now_us + retry_delay_us(self);
    }
    uint64_t age_s = now_s - newest_s;
    return now_us + (newest_s && age_s < interval_s ? (interval_s - age_s) * US_PER_S : 0);
}

/* After a step of the clock, the newest backup has a wrong date, or the machine was suspended. A step never postpones
 * a backup, so a clock that keeps jumping cannot prevent them. */
static void check_clock(backup_t *self, uint64_t now_us)
{
    uint64_t step_us = wall_clock_offset_us(&self->cfg.clock, now_us) - self->clock_offset_us;
    self->clock_check_us = now_us + (uint64_t)CLOCK_CHECK_S * US_PER_S;
    if (llabs((long long)step_us) > (long long)CLOCK_STEP_S * US_PER_S) {
        self->due_us = earlier(self->due_us, read_schedule(self, now_us));
    }
}

/* ---- writing ---- */

/* Begins to export self->snapshot, whose head is given. */
static void begin_writing(backup_t *self, const mvcc_head_t *head, uint64_t now_us, outbox_t *out)
{
    const kv_reader_t *reader = kv_snapshot_reader(self->snapshot);
    live_move_t move;
    if (live_move_read(reader, &move)) {
        fail(self, "the store cannot be read", 0, now_us, out);
        return;
    }
    /* No key has ever been written, or a restore would turn an unfinished copy of etcd into a writable cluster. */
    if (head->revision == 1 || live_move_is_copying(&move)) {
        reset(self);
        metrics_set(self->metrics, METRIC_BACKUP_RESULT, 0); /* no backup has been missed */
        self->due_us = now_us + retry_delay_us(self);
        return;
    }
    self->revision = head->revision;
    self->export = etcd_export_new(reader, head);
    etcd_export_set_checkpoints(self->export, self->cfg.exports_checkpoints);
    etcd_export_set_backup_epoch(self->export,
                                 continuous_backup_epoch(self->cfg.continuous_backup));
    self->temp_path = xasprintf("%s/%" PRIx64 ".part", self->directory, self->cfg.member_id);
    self->written = 0;
    int rc = io_open(self->cfg.io, self->temp_path, IO_WRITE | IO_CREATE | IO_EMPTY, &self->file);
    if (rc) {
        fail(self, "cannot create the file", rc, now_us, out);
        return;
    }
    self->state = WRITING;
}

/* The backup may share its disk with the member's data, which keeps growing meanwhile. So the rest of the file must fit
 * above the reserve before each piece. */
static bool has_disk_space(const backup_t *self)
{
    uint64_t bytes = etcd_export_bytes(self->export);
    uint64_t rest = bytes > self->written ? bytes - self->written : 0;
    return rest == 0 || !self->cfg.disk || self->cfg.disk(self->cfg.context).left > rest;
}

/* The file is opened again, because some shares store it only when it is closed, and cannot read it before. */
static void begin_verification(backup_t *self, uint64_t now_us, outbox_t *out)
{
    stop_reading(self);
    int rc = io_sync(self->cfg.io, self->file);
    rc = rc ? rc : io_close(self->cfg.io, &self->file);
    rc = rc ? rc : io_open(self->cfg.io, self->temp_path, 0, &self->file);
    if (rc) {
        fail(self, "cannot write the file", rc, now_us, out);
        return;
    }
    self->checked = 0;
    self->digest = EVP_MD_CTX_new();
    int ok = self->digest && EVP_DigestInit_ex(self->digest, EVP_sha256(), NULL);
    assert(ok); /* can only fail for lack of memory */
    (void)ok;
    self->state = CHECKING;
}

static void write_piece(backup_t *self, uint64_t now_us, outbox_t *out)
{
    export_budget_t budget = {.rows = LIMIT_HASH_SLICE_ROWS, .bytes = PIECE_BYTES};
    int done = etcd_export_step(self->export, budget);
    if (done < 0) {
        fail(self, "the store cannot be read", 0, now_us, out);
        return;
    }
    if (!has_disk_space(self)) {
        fail(self, "not enough disk space", 0, now_us, out);
        return;
    }
    buf_t *piece = etcd_export_out(self->export);
    int rc = piece->len ? io_write(self->cfg.io, self->file, buf_slice(piece), self->written) : 0;
    /* start writeback now, so that the final sync does not stall the disk */
    if (rc == 0 && piece->len) {
        io_write_behind(self->cfg.io, self->file, self->written, piece->len);
    }
    self->written += piece->len;
    buf_clear(piece);
    if (rc) {
        fail(self, "cannot write the file", rc, now_us, out);
    } else if (done == 0) {
        begin_verification(self, now_us, out);
    }
}

/* ---- verifying ---- */

static void finish(backup_t *self, uint64_t now_us, outbox_t *out)
{
    char name[BACKUP_NAME_BYTES];
    uint64_t from_s = unix_s(self, self->began_us, now_us);
    backup_name(name, self->cfg.member_id, from_s);
    int rc = io_close(self->cfg.io, &self->file);
    rc = rc ? rc : backup_files_add(&self->files, self->temp_path, from_s, self->history_id, out);
    if (rc) {
        fail(self, "cannot rename the file to its final name", rc, now_us, out);
        return;
    }
    free(self->temp_path);
    self->temp_path = NULL;
    reset(self);
    self->has_completed = true;
    self->completed_began_us = self->began_us;
    metrics_set(self->metrics, METRIC_BACKUP_LAST, from_s);
    metrics_set(self->metrics, METRIC_BACKUP_BYTES, self->written);
    metrics_set(self->metrics, METRIC_BACKUP_RESULT, METRIC_PASSED);
    outbox_log(out, LEVEL_INFO, "scheduled backup completed",
               LOG_FIELDS(log_text("file", name), log_u64("bytes", self->written),
                          log_i64("revision", self->revision),
                          log_u64("took-ms", metrics_elapsed_us(self->began_us, now_us) / 1000)));
    self->due_us = self->began_us + self->cfg.interval_us;
    rc = backup_files_prune(&self->files, self->cfg.keep, from_s, out);
    if (rc) {
        outbox_log(out, LEVEL_WARN, "old backups cannot be removed",
                   LOG_FIELDS(log_text("error", error_text(rc))));
    }
}

static void check_piece(backup_t *self, uint64_t now_us, outbox_t *out)
{
    uint8_t *piece = xmalloc(PIECE_BYTES);
    uint8_t hash[EXPORT_HASH_BYTES];
    uint64_t left = self->written - EXPORT_HASH_BYTES - self->checked;
    size_t wanted = left == 0 ? EXPORT_HASH_BYTES : left < PIECE_BYTES ? (size_t)left : PIECE_BYTES;
    size_t got = 0;
    int rc = io_read(self->cfg.io, self->file, piece, wanted, self->checked, &got);
    bool is_good = rc == 0 && got == wanted;
    if (is_good && left) {
        EVP_DigestUpdate(self->digest, piece, got);
        self->checked += got;
    } else if (is_good) {
        EVP_DigestFinal_ex(self->digest, hash, NULL);
        is_good = memcmp(hash, piece, sizeof hash) == 0;
    }
    free(piece);
    if (rc) {
        fail(self, "verification failed: cannot read the file", rc, now_us, out);
    } else if (!is_good) {
        fail(self, "verification failed: the file on disk does not match what was written", 0,
             now_us, out);
    } else if (left == 0) {
        finish(self, now_us, out);
    }
}

/* ---- catching up with the cluster ---- */

static void ask_for_read_index(backup_t *self, outbox_t *out)
{
    if (!self->has_read_index && !self->is_asking) {
        msg_t *msg = msg_new(MSG_READ);
        msg->u.read.read_id = self->attempt;
        outbox_put(out, ACTOR_REPLICATOR, &msg);
        self->is_asking = true;
    }
}

static void on_read_answer(backup_t *self, const msg_t *msg, uint64_t now_us)
{
    self->is_asking = false;
    if (msg->kind == MSG_READ_AT && self->state == CATCHING_UP &&
        msg->u.read.read_id == self->attempt) {
        self->has_read_index = true;
        self->read_index = msg->u.read.index;
        self->due_us = now_us;
    }
}

static void catch_up(backup_t *self, uint64_t now_us, outbox_t *out)
{
    self->source = shared_ref(self->store);
    self->snapshot = kv_snapshot_new(shared_object(self->source));
    const kv_reader_t *reader = kv_snapshot_reader(self->snapshot);
    mvcc_head_t head;
    bool differs = false;
    if (mvcc_head(reader, &head) || repairs_is_diverged(reader, &differs) ||
        etcd_export_history_id(reader, &self->history_id)) {
        fail(self, "the store cannot be read", 0, now_us, out);
        return;
    }
    uint64_t waited_us = now_us - self->began_us;
    bool is_current = self->has_read_index && head.applied_index >= self->read_index;
    /* A new cluster draws its ID just after the election, and an earlier backup would be kept forever as that of
     * another history. A cluster with members of an old release draws none. */
    bool awaits_history = self->history_id == 0 && waited_us / US_PER_S < HISTORY_WAIT_S;
    if (differs) {
        fail(self, "this member's store has diverged from the majority", 0, now_us, out);
    } else if (is_current && !awaits_history) {
        begin_writing(self, &head, now_us, out);
    } else if (waited_us >= backup_timeout_us(self->cfg.interval_us)) {
        fail(self,
             self->has_read_index ? "this member has not caught up with the leader"
                                  : "this member cannot reach a quorum, so its data may be stale",
             0, now_us, out);
    } else {
        stop_reading(self);
        ask_for_read_index(self, out);
        self->due_us = now_us + POLL_US;
    }
}

static void begin(backup_t *self, uint64_t now_us)
{
    self->began_us = now_us;
    self->attempt++;
    self->has_read_index = false;
    self->state = CATCHING_UP;
}

/* ---- the core ---- */

static bool is_enabled(const backup_t *self)
{
    return self->directory && self->store && !self->is_stopped;
}

static uint64_t next_step_us(const backup_t *self)
{
    return self->state == WAITING || self->state == CATCHING_UP ? self->due_us : 0;
}

static void advance(backup_t *self, uint64_t now_us, outbox_t *out)
{
    if (!is_enabled(self)) {
        return;
    }
    check_clock(self, now_us);
    if (now_us < next_step_us(self)) {
        return;
    }
    /* Its backups would pass for the cluster's newest, and displace the good ones that have the same member ID. */
    if (self->cfg.maintenance && metrics_get(self->cfg.maintenance, METRIC_IN_CONFLICT)) {
        fail(self, "this member is in conflict, so its data may not be the cluster's", 0, now_us,
             out);
        return;
    }
    switch (self->state) {
    case WAITING: begin(self, now_us); break;
    case CATCHING_UP: catch_up(self, now_us, out); break;
    case WRITING: write_piece(self, now_us, out); break;
    case CHECKING: check_piece(self, now_us, out); break;
    }
}

static void backup_step(void *context, const step_in_t *in, outbox_t *out)
{
    backup_t *self = context;
    if (!in->msg) {
        advance(self, in->now_us, out);
        return;
    }
    switch (in->msg->kind) {
    case MSG_RESTORED:
        if (!self->store && self->directory) {
            self->due_us = read_schedule(self, in->now_us);
        }
        /* never the last reference: the keeper holds one until all others are gone */
        shared_unref(&self->store);
        self->store = in->msg->u.restored.store;
        in->msg->u.restored.store = NULL;
        break;
    case MSG_READ_AT:
    case MSG_READ_FAIL: on_read_answer(self, in->msg, in->now_us); break;
    case MSG_STOP:
        self->is_stopped = true;
        outbox_stopped(out);
        break;
    default: assert(!"a message that the wiring table does not send to backup");
    }
}

static uint64_t backup_deadline(const void *context)
{
    const backup_t *self = context;
    if (!is_enabled(self)) {
        return DEADLINE_NONE;
    }
    return earlier(next_step_us(self), self->clock_check_us);
}

static void backup_destroy(void **self_p)
{
    backup_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        reset(self);
        shared_unref(&self->store);
        free(self->directory);
        free(self);
    }
}

const core_ops_t backup_ops = {
    .step = backup_step,
    .deadline = backup_deadline,
    .destroy = backup_destroy,
};
