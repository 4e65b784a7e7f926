#include "cli/commands/backup/copier.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "cli/login.h"
#include "cli/streams.h"
#include "messages/field_numbers.h"
#include "native.pb-c.h"
#include "store/etcd/rows.h"

enum {
    /* A member measures a file before it sends any of it. Both limits double with each failure. */
    SILENCE_MS = 3000,
    FULL_SILENCE_MS = 60000,
    RETRY_MS = 250,
    BACKLOG_DELAY_MAX_MS = 60000,
    ABORTED_RETRY_MAX_MS = 300000, /* a full disk must not make the cluster export in a loop */
    FULL_COPY_SPACING = 5 /* nor may frequent compaction: copies take at most a fifth of the time */
};

static void close_chain(copier_t *self)
{
    if (self->chain) {
        self->chain->is_open = false;
    }
    self->chain = NULL;
    self->is_resumed = false;
    self->awaited = self->stored_ms = self->awaited_ms = self->copied_ms = 0;
    row_map_deinit(&self->state);
}

/* Older chains only identify the history. */
void copier_resume(copier_t *self)
{
    archive_chain_t *newest = self->archive->newest;
    for (archive_chain_t *chain = newest;
         chain && !self->last.revision &&
         strcmp(chain->listed.history, newest->listed.history) == 0;
         chain = chain->older) {
        backup_chain_t files = {0};
        char *error = backup_load_chain(&files, &chain->listed, (moment_t){0});
        error = error || files.count ? error : backup_state_read(&files.bolt, &files.state);
        self->last = files.last;
        if (error) {
            archive_log(self->archive, "Warning: %s; starting a new chain", error);
        } else if (chain == newest && chain->uploaded) {
            archive_log(self->archive, "continuing %s after revision %" PRId64, chain->listed.path,
                        self->last.revision);
            self->chain = chain;
            self->is_resumed = chain->is_open = true;
            self->stored_ms = earlier(archive_uploaded(chain).time_ms, archive_now_ms());
            self->awaited_ms = self->stored_ms;
            self->state = files.state;
            files.state = (row_map_t){0};
            memcpy(self->hash, files.hash.data, sizeof self->hash);
        }
        free(error);
        backup_chain_close(&files);
    }
}

/* ---- storing a response ---- */

/* A cluster whose disks were all rolled back keeps its history ID, but gives a revision another time. */
static bool is_same_history(const description_t *last, const description_t *next)
{
    return last->revision && last->revision <= next->revision &&
           (!last->history || last->history == next->history) &&
           (!next->after_ms || !last->revision_ms || next->after_ms == last->revision_ms);
}

static char *store_full(copier_t *self, const bolt_t *file, const description_t *about)
{
    bool is_new = !is_same_history(&self->last, about);
    char *error = backup_state_read(file, &self->state);
    if (!error) {
        self->disk_rc =
            archive_add(self->archive, &self->chain, is_new, self->download, about, &error);
    }
    if (error) {
        close_chain(self);
        return error;
    }
    archive_log(self->archive, "started %s at revision %" PRId64, self->chain->listed.path,
                about->revision);
    self->chain->is_open = true;
    self->last = *about;
    self->full_due_ms = self->began_ms + FULL_COPY_SPACING * (cli_now_ms() - self->began_ms);
    memcpy(self->hash, self->save.last, sizeof self->hash);
    return NULL;
}

typedef struct {
    backup_row_t *rows;
    size_t count, capacity;
} differences_t;

static void add_difference(differences_t *self, backup_row_t row)
{
    self->rows = xgrow(self->rows, &self->capacity, self->count + 1, sizeof row);
    self->rows[self->count++] = row;
}

static void compare_states(const row_map_t *old, const row_map_t *new, bool has_leases,
                           differences_t *out)
{
    const map_row_t *row = NULL;
    for (size_t cursor = 0; (row = table_each(&new->table, &cursor));) {
        const map_row_t *before = row_map_find(old, row->key);
        if (!before || !slice_equal(before->value, row->value)) {
            add_difference(out, (backup_row_t){.key = row->key, .value = row->value});
        }
    }
    for (size_t cursor = 0; (row = table_each(&old->table, &cursor));) {
        if ((has_leases || !backup_state_is_lease(row->key)) && !row_map_find(new, row->key)) {
            add_difference(out, (backup_row_t){.key = row->key, .note = slice_str("deleted")});
        }
    }
}

static char *add_change(void *writer, const backup_row_t *row)
{
    increment_add(writer, PB_INCREMENT_CHANGES, row);
    return NULL;
}

static char *write_increment(copier_t *self, const bolt_t *file, const description_t *about,
                             const differences_t *changed)
{
    increment_writer_t writer;
    uint8_t hash[BACKUP_HASH_BYTES];
    char *path = xasprintf("%s/.increment", self->archive->path);
    increment_begin(&writer, io_posix(), path, about, slice(self->hash, sizeof self->hash));
    for (size_t i = 0; i < changed->count; i++) {
        increment_add(&writer, PB_INCREMENT_STATE, &changed->rows[i]);
    }
    char *error =
        backup_chain_rows(&(backup_chain_t){.bolt = *file}, ETCD_KEY, add_change, &writer);
    int rc = increment_end(&writer, hash);
    if (rc && !error) {
        self->disk_rc = io_error(&error, rc, "cannot write %s", path);
    } else if (!error) {
        self->disk_rc = archive_add(self->archive, &self->chain, false, path, about, &error);
    }
    if (error) {
        (void)unlink(path);
    } else {
        memcpy(self->hash, hash, sizeof hash);
    }
    free(path);
    return error;
}

static char *store_increment(copier_t *self, const bolt_t *file, const description_t *about)
{
    row_map_t state = {0};
    differences_t changed = {0};
    char *error = backup_state_read(file, &state);
    compare_states(&self->state, &state, about->leases_digest != self->last.leases_digest,
                   &changed);
    if (!error && (changed.count || about->revision > self->last.revision ||
                   about->history != self->last.history)) {
        /* If the member's clock is ahead, its time would make --at stop at too early a file. */
        description_t dated = *about;
        dated.time_ms = earlier(about->time_ms, self->asked_ms);
        dated.time_ms = dated.time_ms > about->revision_ms ? dated.time_ms : about->revision_ms;
        error = write_increment(self, file, &dated, &changed);
    }
    for (size_t i = 0; !error && i < changed.count; i++) {
        error = backup_state_update(&self->state, &changed.rows[i]);
    }
    self->last = error ? self->last : *about;
    free(changed.rows);
    row_map_deinit(&state);
    return error;
}

/* An open chain's folder may have been deleted to free space. */
static bool has_snapshot(const archive_chain_t *chain)
{
    char *path = catalog_file_path(chain->listed.path, chain->listed.files);
    bool exists = access(path, F_OK) == 0;
    free(path);
    return exists;
}

static char *store_response(copier_t *self)
{
    snapshot_file_t file;
    bolt_t bolt;
    description_t about = {0};
    char *error = NULL;
    if (snapshot_file_open(&file, io_posix(), self->download, &error) ||
        snapshot_file_database(&file, &bolt, &error) || !description_read(&bolt, &about)) {
        error = error ? error : xstrdup("the member's response has no description");
    } else if (!self->chain) {
        error = store_full(self, &bolt, &about);
    } else if (!is_same_history(&self->last, &about)) {
        archive_log(
            self->archive,
            "Warning: the cluster was restored, recovered or replaced, so a new history begins");
        self->last = (description_t){0};
        close_chain(self);
    } else if (about.compacted > self->last.revision) {
        archive_log(self->archive,
                    "Warning: the history up to revision %" PRId64
                    " was compacted before it was copied, "
                    "which leaves a gap after revision %" PRId64 "; taking a full copy",
                    about.compacted, self->last.revision);
        close_chain(self);
    } else if (!has_snapshot(self->chain)) {
        archive_log(self->archive, "Warning: %s has lost its snapshot; taking a full copy",
                    self->chain->listed.path);
        close_chain(self);
    } else {
        error = store_increment(self, &bolt, &about);
    }
    snapshot_file_close(&file);
    return error;
}

/* ---- the call ---- */

static void on_message(void *arg, const uint8_t *message, size_t size)
{
    copier_t *self = arg;
    if (!self->save.error && save_message(&self->save, message, size)) {
        self->heard_ms = cli_now_ms();
    }
}

static void on_done(void *arg, const grpc_status_t *status)
{
    copier_t *self = arg;
    self->stream = NULL;
    if (status->code != GRPC_OK) {
        grpc_status_set(&self->status, status->code, status->message);
        self->save.error = self->save.error ? self->save.error : cli_status_text(status);
    }
}

static void begin_call(copier_t *self)
{
    Quoral__BackupRequest request = QUORAL__BACKUP_REQUEST__INIT;
    request.after = self->chain ? self->last.revision : 0;
    request.leases_digest = self->chain ? self->last.leases_digest : 0;
    self->is_calling = true;
    self->asked_ms = archive_now_ms();
    self->began_ms = self->heard_ms = cli_now_ms();
    self->save = (save_t){.is_own_file = !self->chain};
    save_begin(&self->save);
    self->save.fd = open(self->download, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (self->save.fd < 0 && !self->save.error) {
        self->save.error = xasprintf("%s: %s", self->download, save_reason(&self->save));
        return;
    }
    /* Taking turns would meet a sick member again and again, or alternate between two clusters in conflict. */
    if (self->failures == 0) {
        grpc_client_stay(self->client);
    }
    grpc_client_move_on(self->client); /* dials the others, so that a retry can use one at once */
    self->stream = streams_start(self->client, &request.base,
                                 (grpc_stream_cfg_t){.path = "/quoral.Native/Backup",
                                                     .timeout_ms = GRPC_NO_TIMEOUT,
                                                     .on_message = on_message,
                                                     .on_done = on_done,
                                                     .arg = self});
}

/* Returns NULL if the download is complete and verified. */
static char *end_call(copier_t *self)
{
    save_t *save = &self->save;
    if (self->stream) {
        grpc_stream_cancel(self->stream);
        save->error = save->error ? save->error : xstrdup("the cluster does not respond");
    }
    self->stream = NULL;
    self->is_calling = false;
    save_end(save);
    free(save->version);
    bool is_written = save->error || !save->is_own_file || fsync(save->fd) == 0;
    is_written = (save->fd < 0 || close(save->fd) == 0) && is_written;
    return save->error || is_written ? save->error : xasprintf("write: %s", save_reason(save));
}

/* Takes `error`. */
static int retry_later(copier_t *self, char *error)
{
    cli_t *cli = self->archive->cli;
    bool has_new_token = self->status.message && login_again(cli, self->client, &self->status);
    if (!has_new_token && self->status.code == GRPC_PERMISSION_DENIED) {
        free(error);
        return cli_fail(cli, EXIT_ERROR, "%s (backups need the role root)", self->status.message);
    }
    if (!has_new_token && (!self->warning || strcmp(error, self->warning) != 0)) {
        archive_log(
            self->archive, "Warning: cannot copy: %s%s; retrying", error,
            self->status.code == GRPC_UNIMPLEMENTED ? " (this command needs a Quoral server)" : "");
        free(self->warning);
        self->warning = xstrdup(error);
    }
    self->due_ms =
        cli_now_ms() + (self->save.bytes
                            ? archive_backoff_ms(RETRY_MS, self->aborted++, ABORTED_RETRY_MAX_MS)
                            : archive_backoff_ms(RETRY_MS, self->failures, self->interval_ms));
    self->failures++;
    self->lacks_space = self->disk_rc == -ENOSPC || self->disk_rc == -EDQUOT;
    free(error);
    return EXIT_DONE;
}

int copier_step(copier_t *self)
{
    int64_t now_ms = cli_now_ms();
    if (self->chain && self->chain->uploaded == 0) {
        self->copied_ms = 0; /* the uploads may have started over */
    }
    if (self->chain && self->chain->uploaded >= self->awaited) {
        self->awaited = self->chain->listed.count;
        self->copied_ms =
            self->chain->uploaded == self->awaited ? self->stored_ms : self->awaited_ms;
        self->awaited_ms = self->stored_ms;
    }
    /* Each file costs a run of the upload command, so only fewer and larger files let a slow destination catch up. */
    size_t waiting = self->chain ? self->chain->listed.count - self->chain->uploaded : 0;
    uint64_t delay_ms = earlier(waiting * (uint64_t)self->interval_ms, BACKLOG_DELAY_MAX_MS);
    if (!self->is_calling && now_ms >= self->due_ms + (int64_t)delay_ms) {
        begin_call(self);
    }
    int64_t limit_ms =
        archive_backoff_ms(self->chain ? SILENCE_MS : FULL_SILENCE_MS, self->failures, INT64_MAX);
    if (!self->is_calling ||
        (self->stream && !self->save.error && now_ms < self->heard_ms + limit_ms)) {
        return EXIT_DONE;
    }
    char *error = end_call(self);
    self->disk_rc = self->save.rc;
    error = error ? error : store_response(self);
    (void)unlink(self->download);
    int code = EXIT_DONE;
    if (error) {
        code = retry_later(self, error);
    } else {
        if (self->warning) {
            archive_log(self->archive, "copying again");
        }
        free(self->warning);
        self->warning = NULL;
        self->failures = self->aborted = 0;
        self->lacks_space = false;
        self->stored_ms = earlier(self->last.time_ms, self->asked_ms);
        self->due_ms = self->chain ? self->began_ms + self->interval_ms : self->full_due_ms;
    }
    grpc_status_deinit(&self->status);
    self->status = (grpc_status_t){0};
    return code;
}

void copier_space_freed(copier_t *self)
{
    self->due_ms = self->lacks_space ? 0 : self->due_ms;
    self->lacks_space = false;
}

void copier_stop(copier_t *self)
{
    if (self->is_calling) {
        free(end_call(self));
    }
    (void)unlink(self->download);
    grpc_status_deinit(&self->status);
    free(self->warning);
    close_chain(self);
    *self = (copier_t){.archive = self->archive,
                       .client = self->client,
                       .download = self->download,
                       .interval_ms = self->interval_ms};
}
