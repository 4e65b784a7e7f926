/* kv_leveldb_flush: decides when LevelDB switches memtables, and detects when the old memtable is in a synced table.
 *
 * LevelDB keeps recent writes in a memtable and a log. When it switches memtables it starts a new log, and its
 * background thread writes the old memtable to a table. It would switch when its write buffer is full, but we make that
 * buffer too large to fill. Only switch_memtable causes a switch, by writing a NULL batch, which is LevelDB's internal
 * way to force one.
 *
 * - LevelDB merges concurrent writes into groups, and loses a NULL batch that joins a group. So one lock serializes all
 *   writes.
 * - LevelDB blocks reads during the switch, so that runs behind a gate (kv_leveldb_gate.c).
 * - If there is no descriptor, inode or disk space for the new log, the switch fails and nothing changes.
 * - LevelDB removes a log only after a synced MANIFEST lists tables with all of its contents. So a memtable is durable
 *   once its log, which existed at the switch, has disappeared.
 * - That signal can fail: an external cleanup job may delete *.log files, or LevelDB's removal may fail. The fallback
 *   is a second switch, because LevelDB delays it until the previous memtable has been written. */
#include <assert.h>
#include <stdlib.h>
#include <time.h>

#include "base/memory/memory_shares.h"
#include "store/kv/kv_leveldb_private.h"
#include "store/kv/kv_leveldb_verify.h"

enum {
    FIRST_PAUSE_NS = 100000,
    PAUSE_MAX_NS = 20000000,
    FLUSH_TIMEOUT_NS = 1000000000, /* writing a table takes about 0.1 s */
    SWITCH_PAUSE_NS = 2000000,
    SWITCH_PAUSES_MAX = 30000, /* in case foreign files mislead the wait */
    PAUSES_PER_MANIFEST = 128,
    LEVEL_0_TABLES_MAX = 12, /* LevelDB's kL0_StopWritesTrigger */
};

/* A thread holds turn_lock while it waits for write_lock. This makes the lock fair between two busy writers. */
void store_lock_writes(store_t *self)
{
    int error = pthread_mutex_lock(&self->turn_lock);
    error |= pthread_mutex_lock(&self->write_lock);
    error |= pthread_mutex_unlock(&self->turn_lock);
    assert(error == 0);
}

void store_unlock_writes(store_t *self)
{
    int error = pthread_mutex_unlock(&self->write_lock);
    assert(error == 0);
}

uint64_t store_property(const store_t *self, const char *name)
{
    char *text = leveldb_property_value(self->db, name);
    uint64_t value = text ? strtoull(text, NULL, 10) : 0;
    leveldb_free(text);
    return value;
}

static void write_nothing(const store_t *self, char **text_p)
{
    leveldb_writebatch_t *nothing = leveldb_writebatch_create();
    leveldb_write(self->db, self->write_options, nothing, text_p);
    leveldb_writebatch_destroy(nothing);
}

/* Returns 0 if there is no log, or the directory cannot be listed. */
static uint64_t oldest_log(const store_t *self)
{
    char *text = NULL;
    store_files_t files;
    int rc = store_dir_list(self->path, &files, &text);
    free(text);
    return rc == 0 ? files.oldest_log : 0;
}

/* A log may also remain because LevelDB could not remove it, which only the MANIFEST shows. */
static bool is_log_needed(const store_t *self, uint64_t log)
{
    char *text = NULL;
    store_inventory_t inventory;
    bool is_needed = store_inventory_read(&inventory, self->path, NULL, &text) == 0 &&
                     inventory.manifest.log_number <= log;
    store_inventory_deinit(&inventory);
    free(text);
    return is_needed;
}

/* Returns false after a background error. Also if LevelDB's own buffer may be full, because the question would then
 * switch memtables. */
static bool is_background_working(const store_t *self)
{
    if (store_property(self, "leveldb.approximate-memory-usage") >
        self->merging_bytes_max * STORE_MEMORY_ERROR) {
        return false;
    }
    char *text = NULL;
    write_nothing(self, &text);
    bool is_working = !text;
    leveldb_free(text);
    return is_working;
}

/* A switch waits for the previous memtable's table, and for space in level 0. LevelDB serves reads meanwhile, so that
 * wait belongs before the gate closes. Ending it too early only defers reads, and the switch reports any error. */
void store_prepare_switch(store_t *self)
{
    bool is_pending = true;
    for (unsigned pauses = 1; pauses < SWITCH_PAUSES_MAX; pauses++) {
        if (is_pending) {
            self->log = oldest_log(self);
            is_pending = self->log > 0 && self->log <= self->previous_log &&
                         (pauses % PAUSES_PER_MANIFEST || is_log_needed(self, self->log));
        }
        bool must_wait =
            is_pending || store_property(self, "leveldb.num-files-at-level0") >= LEVEL_0_TABLES_MAX;
        if (!must_wait || !is_background_working(self)) {
            break;
        }
        nanosleep(&(struct timespec){.tv_nsec = SWITCH_PAUSE_NS}, NULL);
    }
    store_gate_close(&self->gate);
}

/* LevelDB switches only after the previous memtable is durable, so that memtable's frames now count as flushed. */
void store_memtable_switched(store_t *self)
{
    self->memory_bytes = 0;
    self->previous_log = self->log;
    self->flushed_frame = self->table_frame;
    self->table_frame = self->appended.end.frame;
    store_reclaim_begin(self);
}

/* Returns 0, KV_LATER with the reason in *text_p, or < 0. The record log is synced first, because tables must never
 * refer to rows that it could lose. */
static int switch_memtable(store_t *self, char **text_p)
{
    record_log_end_file(self->records);
    int rc = store_records_sync(self, text_p);
    if (rc == 0) {
        store_prepare_switch(self);
        leveldb_write(self->db, self->write_options, NULL, text_p);
        store_gate_open(&self->gate);
        rc = *text_p ? KV_LATER : 0;
    }
    if (rc == 0) {
        store_memtable_switched(self);
    }
    return rc;
}

int store_switch_memtable_if_full(store_t *self)
{
    char *text = NULL;
    /* The budget may have changed. LevelDB's write buffer cannot, so memtables never outgrow their initial limits. */
    size_t limit =
        self->is_merging
            ? memory_fraction(self->memory, SHARE_MEMTABLE_MERGING, self->merging_bytes_max)
            : memory_fraction(self->memory, SHARE_MEMTABLE, self->memory_bytes_max);
    int rc = self->memory_bytes > limit ? switch_memtable(self, &text) : 0;
    return text ? store_fail(self, &text) : rc;
}

/* One oversized batch can fill LevelDB's own write buffer. Even an empty write would then switch memtables, without
 * syncing the record log, so that case goes through switch_memtable first. */
int store_background_error(store_t *self)
{
    char *text = NULL;
    int rc = self->memory_bytes > self->merging_bytes_max ? switch_memtable(self, &text) : 0;
    if (rc) {
        leveldb_free(text);
        return rc < 0 ? rc : atomic_load(&self->tables_error);
    }
    write_nothing(self, &text);
    return text ? store_fail(self, &text) : atomic_load(&self->tables_error);
}

static int list_files(store_t *self, store_files_t *files)
{
    char *text = NULL;
    int rc = store_dir_list(self->path, files, &text);
    if (rc < 0) {
        kv_fail(&self->kv, text);
        free(text);
    }
    return rc;
}

/* Switches memtables, and sets *files to a listing taken right afterwards and *frame to the last frame that the old
 * memtable covers. Returns KV_LATER if the switch failed. */
static int lock_and_switch_memtable(store_t *self, store_files_t *files, uint64_t *frame)
{
    char *text = NULL;
    store_lock_writes(self);
    int rc = switch_memtable(self, &text);
    int background = rc >= 0 ? store_background_error(self) : 0;
    rc = background ? background : rc;
    rc = rc ? rc : list_files(self, files);
    *frame = self->table_frame;
    store_unlock_writes(self);
    leveldb_free(text);
    return rc;
}

/* Waits, with a timeout, until all logs older than files->newest_log have disappeared. Updates *files. */
static int wait_for_table(store_t *self, store_files_t *files, bool *is_written)
{
    uint64_t log = files->newest_log;
    long pause_ns = FIRST_PAUSE_NS;
    int rc = 0;
    for (long waited_ns = 0; rc == 0 && files->oldest_log < log && waited_ns < FLUSH_TIMEOUT_NS;) {
        nanosleep(&(struct timespec){.tv_nsec = pause_ns}, NULL);
        waited_ns += pause_ns;
        pause_ns = pause_ns < PAUSE_MAX_NS ? 2 * pause_ns : pause_ns;
        store_lock_writes(self);
        rc = store_background_error(self);
        store_unlock_writes(self);
        rc = rc ? rc : list_files(self, files);
    }
    *is_written = rc == 0 && log > 0 && files->oldest_log >= log;
    return rc;
}

static void note_flushed(store_t *self, uint64_t frame)
{
    store_lock_writes(self);
    if (frame > self->flushed_frame) {
        self->flushed_frame = frame;
        store_reclaim_begin(self);
    }
    store_unlock_writes(self);
}

int store_flush(kv_t *kv)
{
    store_t *self = (store_t *)kv;
    store_files_t files;
    uint64_t frame = 0;
    bool is_written = false;
    int rc = list_files(self, &files);
    /* Wait for the previous flush first. Otherwise the switch would wait for it while blocking the writer. */
    rc = rc ? rc : wait_for_table(self, &files, &is_written);
    rc = rc ? rc : store_records_sync_ahead(self);
    rc = rc ? rc : lock_and_switch_memtable(self, &files, &frame);
    bool has_log = rc == 0 && files.oldest_log < files.newest_log;
    rc = rc ? rc : wait_for_table(self, &files, &is_written);
    if (rc == 0 && has_log && is_written) {
        note_flushed(self, frame);
    } else if (rc == 0) {
        rc = lock_and_switch_memtable(self, &files, &frame);
    }
    /* The count never falls, because a listing also lacks the tables that are lost. */
    size_t most = atomic_load(&self->tables);
    while (rc == 0 && files.tables > most &&
           !atomic_compare_exchange_weak(&self->tables, &most, files.tables)) {
    }
    return rc;
}
