/* record_log_reclaim: reclaims the disk space of deleted rows. A file without live rows is removed. Otherwise its live
 * rows are copied into a new file, together with those of its neighbours.
 *
 * Only deletions that the store has flushed count, because a crash recovers to the last flush and needs all rows of
 * that state. An exchange of files has four steps:
 *
 *     1. Write and sync the new file, under a name that has never been used.
 *     2. Replace records.list. This is the commit point.
 *     3. Publish the new file to readers. Existing views keep the old files mapped.
 *     4. Remove the old files.
 *
 * A crash in between leaves unlisted files, which the next start removes.
 *
 * Old and new files exist side by side until step 4, so an exchange is limited to half of the free space above the
 * disk's reserve. Without such space, files are exchanged one at a time (exchange_one_file). */
#include "store/record_log/record_log_private.h"

#include <errno.h>
#include <stdlib.h>
#include <time.h>

#include "base/xalloc.h"
#include "messages/limits.h"

enum {
    DESCRIPTOR_PAUSE_NS = 100000000,
    RELEASE_PAUSE_NS = 10000000,
    RELEASE_PAUSES = 100, /* most views live for milliseconds */
    SMALL_PART = 4,       /* neighbours up to this fraction of a full file are merged in */
    WORTHWHILE_PART = 64, /* a file below this fraction of a full one is not finished early */
    THOROUGH_PART = 10
};

/* Replaces `count` consecutive files of the set with `file`, or removes them if that is NULL. */
typedef struct {
    size_t first, count;
    record_file_t *file;
} file_exchange_t;

typedef struct {
    record_log_t *log;
    const record_list_t *flushed; /* the deletions that have been flushed */
    record_set_t *set;
    size_t count; /* the number of files that were finished, and so synced, at that flush */
    file_exchange_t *exchanges;
    size_t exchange_count, exchange_capacity;
    uint64_t written; /* bytes of new files */
    bool is_full;     /* there is no disk space or descriptor for another file */
    bool has_more;    /* another round may reclaim files that this one skipped */
    const atomic_bool *stop;
    char **error;
} reclaiming_t;

/* ---- policy ---- */

/* Copying the file would fail again until its damaged row has been deleted. */
static bool has_damaged_live_row(const record_file_t *file, const record_dead_t *dead)
{
    uint64_t at = atomic_load(&file->damaged_slot);
    record_slot_t slot = {(at - 1) / RECORD_GROUP_ROWS, (unsigned)((at - 1) % RECORD_GROUP_ROWS)};
    return at > 0 && !record_dead_has(dead, slot) && record_file_live_bytes(file, dead) > 0;
}

static bool is_worth_it(const record_log_t *self, const record_file_t *file,
                        const record_dead_t *dead)
{
    uint64_t bytes = file->row_bytes + file->list_bytes;
    uint64_t least = atomic_load(&self->is_thorough) ? bytes / THOROUGH_PART : bytes / 2;
    return record_file_live_bytes(file, dead) + least <= bytes && !has_damaged_live_row(file, dead);
}

static record_set_t *current_set(record_log_t *self)
{
    mutex_lock(&self->lock);
    record_set_t *set = record_set_ref(self->set);
    mutex_unlock(&self->lock);
    return set;
}

/* Small files are not finished early, because that would only increase the number of files. */
bool record_log_wants_end(record_log_t *self)
{
    record_set_t *set = current_set(self); /* reclaiming may replace self->set concurrently */
    const record_item_t *item = &set->items[set->count - 1];
    uint64_t bytes = item->file->row_bytes + item->file->list_bytes;
    uint64_t least = atomic_load(&self->is_thorough) ? 1 : self->file_bytes / WORTHWHILE_PART;
    bool wants = bytes >= least && is_worth_it(self, item->file, item->now);
    record_set_unref(&set);
    return wants;
}

void record_log_set_thorough(record_log_t *self, bool yes)
{
    atomic_store(&self->is_thorough, yes);
}

/* Whether finished files have many deletions that records.list does not cover yet. Every start has to replay those. */
static bool has_many_deletions(const record_log_t *self, const record_set_t *set, size_t count)
{
    uint64_t listed = atomic_load(&self->listed);
    uint64_t bytes = 0;
    for (size_t i = 0; i < count; i++) {
        const record_file_t *file = set->items[i].file;
        bytes += file->trailer && file->first_frame > listed ? file->list_bytes : 0;
    }
    return bytes > LIMIT_RECORD_LIST_BYTES;
}

bool record_log_wants_reclaiming(record_log_t *self)
{
    record_set_t *set = current_set(self);
    bool wants = has_many_deletions(self, set, set->count);
    for (size_t i = 0; i < set->count && !wants; i++) {
        const record_item_t *item = &set->items[i];
        wants = item->file->trailer && is_worth_it(self, item->file, item->now);
    }
    record_set_unref(&set);
    return wants;
}

/* ---- exchanging files ---- */

static const file_exchange_t *exchange_at(const reclaiming_t *self, size_t i)
{
    for (size_t j = 0; j < self->exchange_count; j++) {
        const file_exchange_t *exchange = &self->exchanges[j];
        if (i >= exchange->first && i < exchange->first + exchange->count) {
            return exchange;
        }
    }
    return NULL;
}

static void list_file(record_list_t *list, const record_file_t *file, record_dead_t *dead)
{
    list->items[list->count++] = (record_listed_t){
        .first_frame = file->first_frame,
        .generation = file->generation,
        .last_frame = file->last_frame,
        .dead = record_dead_ref(dead),
    };
}

/* Builds the list that describes the files after the exchanges. */
static record_list_t make_list(const reclaiming_t *self)
{
    record_list_t list = {.frame = atomic_load(&self->log->listed),
                          .generation = self->log->generation};
    list.items = xcalloc(self->count, sizeof *list.items);
    for (size_t i = 0; i < self->count; i++) {
        const record_file_t *file = self->set->items[i].file;
        const file_exchange_t *exchange = exchange_at(self, i);
        list.frame = list.frame > file->last_frame ? list.frame : file->last_frame;
        if (!exchange) {
            list_file(&list, file, record_list_dead(self->flushed, file));
        } else if (exchange->file && exchange->first == i) {
            list_file(&list, exchange->file, NULL);
        }
    }
    return list;
}

/* The marks do not include the new files. A mark of the current state is retaken, and any other is dropped until the
 * next sync. */
static void renew_marks(record_log_t *log)
{
    mutex_lock(&log->lock);
    for (size_t i = 0; i < RECORD_MARKS; i++) {
        record_list_t *mark = &log->marks[i];
        bool is_present = mark->items && mark->frame == log->end.frame;
        uint64_t finished = mark->finished;
        record_list_deinit(mark);
        if (is_present) {
            record_list_from_set(mark, log->set, log->end.frame);
            mark->finished = finished; /* a trailer written since the sync is not durable */
        }
    }
    mutex_unlock(&log->lock);
}

/* Applies the exchanges to the current set. The indexes are still valid, because the writer only changes later files
 * and adds deletions. */
static void publish_exchanges(reclaiming_t *self)
{
    record_log_t *log = self->log;
    mutex_lock(&log->update_lock);
    record_set_t *set = record_set_copy(log->set);
    for (size_t i = self->exchange_count;
         i-- > 0;) { /* backwards, so that earlier indexes stay valid */
        file_exchange_t *exchange = &self->exchanges[i];
        record_dead_t **dropped = xcalloc(exchange->count, sizeof *dropped);
        for (size_t j = 0; j < exchange->count; j++) {
            record_file_t *file = set->items[exchange->first + j].file;
            assert(file == self->set->items[exchange->first + j].file);
            /* Only files that the flush and the committed list both cover may go. */
            assert(file->trailer && file->last_frame <= self->flushed->finished);
            assert(file->last_frame <= atomic_load(&log->listed));
            dropped[j] = record_list_dead(self->flushed, file);
            atomic_fetch_sub(&log->bytes, file->file_bytes);
            atomic_fetch_add(&log->pinned_files, 1);
            file->pinned_files = &log->pinned_files;
        }
        atomic_fetch_add(&log->bytes, exchange->file ? exchange->file->file_bytes : 0);
        record_set_exchange(set, exchange->first, exchange->count, exchange->file, dropped);
        exchange->file = NULL;
        free(dropped);
    }
    record_log_publish(log, set);
    renew_marks(log);
    mutex_unlock(&log->update_lock);
}

static int remove_old(const reclaiming_t *self)
{
    int rc = 0;
    for (size_t i = 0; i < self->count && rc == 0; i++) {
        const char *path = self->set->items[i].file->path;
        if (exchange_at(self, i) && (rc = io_remove(self->log->io, path)) < 0) {
            io_error(self->error, rc, "removing %s", path);
        }
    }
    return rc;
}

static void forget(reclaiming_t *self)
{
    for (size_t i = 0; i < self->exchange_count; i++) {
        record_file_unref(&self->exchanges[i].file);
    }
    self->exchange_count = 0;
}

/* Removes the new files of exchanges that were not committed. */
static void discard(reclaiming_t *self)
{
    for (size_t i = 0; i < self->exchange_count; i++) {
        const record_file_t *file = self->exchanges[i].file;
        if (file) {
            io_remove(self->log->io, file->path);
        }
    }
    forget(self);
}

/* Retries the directory sync after the list was renamed, for as long as `rc` shows that no descriptor was available.
 * The rename cannot be undone, but recovery works from either list. */
static int sync_list(const reclaiming_t *self, int rc)
{
    while (rc == -EMFILE || rc == -ENFILE) {
        if (atomic_load_explicit(self->stop, memory_order_relaxed)) {
            return -ECANCELED;
        }
        nanosleep(&(struct timespec){.tv_nsec = DESCRIPTOR_PAUSE_NS}, NULL);
        free(*self->error);
        *self->error = NULL;
        rc = io_sync_dir(self->log->io, self->log->path);
        if (rc < 0) {
            io_error(self->error, rc, "syncing %s", self->log->path);
        }
    }
    return rc;
}

static int commit(reclaiming_t *self)
{
    record_log_t *log = self->log;
    if (self->exchange_count == 0 && !has_many_deletions(log, self->set, self->count)) {
        return 0;
    }
    int rc = io_sync_dir(log->io, log->path); /* makes the new files' names durable */
    if (rc < 0) {
        discard(self);
        return io_error(self->error, rc, "syncing %s", log->path);
    }
    bool is_certain;
    record_list_t list = make_list(self);
    rc = record_list_write(&list, log->io, log->path, &is_certain, self->error);
    uint64_t frame = list.frame;
    record_list_deinit(&list);
    if (rc < 0 && is_certain) {
        discard(self);
        return rc;
    }
    rc = sync_list(self, rc);
    if (rc < 0) {
        forget(self);
        return rc == -ECANCELED ? rc : KV_EIO;
    }
    atomic_store(&log->listed, frame);
    publish_exchanges(self);
    rc = remove_old(self);
    self->exchange_count = 0;
    return rc;
}

/* ---- rounds ---- */

static uint64_t live_in(const reclaiming_t *self, size_t i)
{
    const record_file_t *file = self->set->items[i].file;
    return record_file_live_bytes(file, record_list_dead(self->flushed, file));
}

static bool is_small(const reclaiming_t *self, size_t i)
{
    const record_file_t *file = self->set->items[i].file;
    return file->file_bytes <= self->log->file_bytes / SMALL_PART &&
           !has_damaged_live_row(file, record_list_dead(self->flushed, file));
}

/* Chooses files to combine: the run of worthwhile files that starts at `first`, plus small neighbours, so that small
 * files do not accumulate. Files before `least` are excluded. Sets *live to the size of their live rows. */
static file_exchange_t choose(const reclaiming_t *self, size_t least, size_t first, uint64_t *live)
{
    size_t end = first;
    *live = 0;
    while (end < self->count) {
        const record_file_t *file = self->set->items[end].file;
        bool belongs = is_worth_it(self->log, file, record_list_dead(self->flushed, file)) ||
                       (*live > 0 && is_small(self, end));
        uint64_t sum = *live + live_in(self, end);
        if (!belongs || (end > first && sum > self->log->file_bytes)) {
            break;
        }
        *live = sum;
        end++;
    }
    while (*live > 0 && first > least && is_small(self, first - 1) &&
           *live + live_in(self, first - 1) <= self->log->file_bytes) {
        *live += live_in(self, --first);
    }
    return (file_exchange_t){.first = first, .count = end - first};
}

static bool is_out_of_resources(int rc)
{
    return rc == -ENOSPC || rc == -EDQUOT || rc == -EMFILE || rc == -ENFILE || rc == -ENOMEM;
}

static int take_files(reclaiming_t *self, file_exchange_t exchange, uint64_t live)
{
    assert(exchange.count > 0 && exchange.first + exchange.count <= self->count);
    if (self->exchange_count > 0) { /* publish_exchanges needs them disjoint and in order */
        const file_exchange_t *last = &self->exchanges[self->exchange_count - 1];
        assert(last->first + last->count <= exchange.first);
    }
    if (live > 0) {
        if (self->is_full) {
            return 0;
        }
        record_copy_t copy = {.log = self->log,
                              .items = &self->set->items[exchange.first],
                              .count = exchange.count,
                              .flushed = self->flushed,
                              .stop = self->stop,
                              .error = self->error};
        int rc = record_log_copy(&copy, &exchange.file);
        if (is_out_of_resources(rc)) { /* files without live rows can still be removed */
            free(*self->error);
            *self->error = NULL;
            self->is_full = true;
            return 0;
        }
        /* Compaction may still delete the damaged row, so this is not fatal. */
        if (rc == RECORD_COPY_DAMAGED) {
            self->has_more = true;
            return 0;
        }
        if (rc < 0) {
            return rc;
        }
        self->written += exchange.file->file_bytes;
    }
    self->exchanges = xgrow(self->exchanges, &self->exchange_capacity, self->exchange_count + 1,
                            sizeof *self->exchanges);
    self->exchanges[self->exchange_count++] = exchange;
    return 0;
}

/* An upper bound for the size of the new file: between deleted rows, each live one may need its own index entry. */
static uint64_t copy_bytes(const reclaiming_t *self, file_exchange_t exchange)
{
    uint64_t bytes =
        sizeof(record_file_header_t) + sizeof(record_group_t) + sizeof(record_trailer_t);
    for (size_t i = exchange.first; i < exchange.first + exchange.count; i++) {
        const record_file_t *file = self->set->items[i].file;
        const record_dead_t *dead = record_list_dead(self->flushed, file);
        bytes += live_in(self, i) + (file->rows - (dead ? dead->rows : 0)) * sizeof(record_group_t);
    }
    return bytes;
}

/* Prepares the exchanges that fit into half of the spare space. Sets *is_short if some did not fit. */
static int exchange_within_spare(reclaiming_t *self, bool *is_short)
{
    uint64_t budget = disk_space_spare(record_log_disk_space(self->log)) / 2;
    size_t done = 0;
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < self->count && self->written < LIMIT_RECORD_RECLAIM_BYTES;) {
        uint64_t live;
        file_exchange_t chosen = choose(self, done, i, &live);
        if (chosen.count == 0) {
            i++;
            continue;
        }
        if (live == 0 || self->written + copy_bytes(self, chosen) <= budget) {
            rc = take_files(self, chosen, live);
        } else {
            *is_short = true;
        }
        i = chosen.first + chosen.count;
        done = i;
    }
    return rc;
}

/* Waits briefly for all replaced files to be unmapped, which frees their disk space, and returns whether they are. A
 * backup or a long read can keep them mapped for minutes. */
static bool wait_for_release(const reclaiming_t *self)
{
    for (int i = 0; i < RELEASE_PAUSES && atomic_load(&self->log->pinned_files) > 0 &&
                    !atomic_load(self->stop);
         i++) {
        nanosleep(&(struct timespec){.tv_nsec = RELEASE_PAUSE_NS}, NULL);
    }
    return atomic_load(&self->log->pinned_files) == 0;
}

/* Frees space on a full disk. Files without live rows are removed first, which needs no space. Otherwise the file with
 * the fewest live bytes is copied, on space borrowed from the reserve if necessary, but only after the previous file's
 * space has been freed. */
static int exchange_one_file(reclaiming_t *self)
{
    file_exchange_t best = {0};
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < self->count; i++) {
        const record_file_t *file = self->set->items[i].file;
        file_exchange_t single = {.first = i, .count = 1};
        if (!is_worth_it(self->log, file, record_list_dead(self->flushed, file))) {
            continue;
        }
        if (live_in(self, i) == 0) {
            rc = take_files(self, single, 0);
        } else if (best.count == 0 || live_in(self, i) < live_in(self, best.first)) {
            best = single;
        }
    }
    if (rc != 0 || self->exchange_count > 0 || best.count == 0) {
        return rc;
    }
    if (!wait_for_release(self) ||
        !disk_space_leaves_quarter(record_log_disk_space(self->log), copy_bytes(self, best))) {
        self->is_full = true;
        return 0;
    }
    return take_files(self, best, live_in(self, best.first));
}

/* Runs one round, which ends after the last file or after LIMIT_RECORD_RECLAIM_BYTES have been written. */
static int run(reclaiming_t *self)
{
    assert(self->exchange_count == 0); /* each round commits or discards its own */
    self->written = 0;
    self->count = 0;
    while (self->count < self->set->count && self->set->items[self->count].file->trailer &&
           self->set->items[self->count].file->last_frame <= self->flushed->finished) {
        self->count++;
    }
    bool is_short = false;
    int rc = exchange_within_spare(self, &is_short);
    if (rc == 0 && is_short && self->exchange_count == 0) {
        rc = exchange_one_file(self);
    }
    if (rc < 0) {
        discard(self);
        return rc;
    }
    self->has_more |=
        self->exchange_count > 0 && (is_short || self->written >= LIMIT_RECORD_RECLAIM_BYTES);
    return commit(self);
}

/* Takes the newest mark that has been flushed. Returns an empty list if there is none. */
static record_list_t take_flushed(record_log_t *self, uint64_t flushed_frame)
{
    record_list_t flushed = {0};
    mutex_lock(&self->lock);
    for (size_t i = 0; i < RECORD_MARKS; i++) {
        record_list_t *mark = &self->marks[i];
        if (mark->items && mark->frame <= flushed_frame) {
            record_list_deinit(&flushed);
            flushed = *mark;
            *mark = (record_list_t){0};
        }
    }
    mutex_unlock(&self->lock);
    return flushed;
}

/* Puts the flushed mark back, so that the next call can continue without another flush. Does not replace a newer
 * mark. */
static void return_flushed(record_log_t *self, record_list_t *flushed)
{
    mutex_lock(&self->lock);
    if (!self->marks[0].items) {
        self->marks[0] = *flushed;
        *flushed = (record_list_t){0};
    }
    mutex_unlock(&self->lock);
}

int record_log_reclaim(record_log_t *self, uint64_t flushed_frame, const atomic_bool *stop,
                       char **error)
{
    *error = NULL;
    record_list_t flushed = take_flushed(self, flushed_frame);
    assert(flushed.frame <= flushed_frame); /* a crash would undo any later deletion */
    reclaiming_t work = {.log = self, .flushed = &flushed, .stop = stop, .error = error};
    int rc = 0;
    do {
        work.set = current_set(self);
        work.has_more = false;
        rc = flushed.items ? run(&work) : 0;
        record_set_unref(&work.set);
    } while (rc == 0 && work.has_more && !work.is_full);
    free(work.exchanges);
    if (is_out_of_resources(rc)) {
        work.is_full = true;
        rc = 0;
    }
    if (rc == 0 && work.is_full) {
        return_flushed(self, &flushed);
    }
    record_list_deinit(&flushed);
    if (rc == -ECANCELED) {
        rc = 0;
    }
    if (rc == 0) {
        free(*error);
        *error = NULL;
    }
    return rc == 0 && work.is_full ? KV_LATER : rc;
}
