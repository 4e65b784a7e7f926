#include "server/storage/previous_data_shell.h"

#include <stdlib.h>

#include "messages/limits.h"
#include "messages/raft_log/configuration.h"
#include "messages/version.h"
#include "server/storage/auth_replay.h"
#include "store/data_dir/data_dir_reset.h"
#include "store/etcd/export.h"
#include "store/kv/kv_rescue.h"
#include "store/mvcc/maintenance/mvcc_audit.h"
#include "store/wal/wal_dir.h"
#include "store/wal/wal_reader.h"

typedef struct {
    const backup_chain_t *backup;
    slice_t identity;
    revocations_t *out;
} previous_search_t;

typedef struct {
    const data_dir_t *dir;
    wal_recovered_t log;
    int log_result;     /* of wal_read */
    bool has_log;       /* some of it is usable */
    kv_rescue_t *store; /* NULL if its users cannot be read */
    uint64_t applied;
    auth_replay_t replay;
} previous_data_t;

/* ---- the history ---- */

/* A recovery starts a history whose ancestors are listed with it. */
static bool has_history(slice_t configuration, uint64_t id)
{
    Quoral__Configuration *members = configuration_unpack(configuration);
    bool is_found = false;
    for (size_t i = 0; members && i < members->n_history; i++) {
        is_found |= members->history[i] == id;
    }
    quoral__configuration__free_unpacked(members, NULL);
    return is_found;
}

static bool log_has_history(const previous_data_t *self, uint64_t id)
{
    uint64_t index = 0;
    return has_history(bytes_slice(wal_recovered_configuration(&self->log, &index)), id);
}

static bool store_has_history(const previous_data_t *self, uint64_t id)
{
    kv_value_t row = {0};
    const bool is_found =
        self->store && mvcc_meta_get(kv_rescue_reader(self->store), MVCC_META_MEMBERS, &row) == 0 &&
        has_history(kv_value_slice(&row), id);
    kv_value_deinit(&row);
    return is_found;
}

/* A wrong --wal-dir pairs a store with another cluster's log. */
static bool is_log_of_store(const previous_data_t *self)
{
    uint64_t id = 0;
    return !self->store || (etcd_export_history_id(kv_rescue_reader(self->store), &id) == 0 &&
                            (id == 0 || log_has_history(self, id)));
}

/* ---- reading ---- */

static void open_log(previous_data_t *self)
{
    const wal_read_cfg_t cfg = {.memory_bytes_max = LIMIT_SPAN_BYTES};
    char *error = NULL;
    self->log_result = wal_read(io_posix(), data_dir_wal(self->dir), &cfg, &self->log, &error);
    self->has_log = self->log.segment_count > 0 && !self->log.is_partial;
    free(error);
}

static void open_store(previous_data_t *self)
{
    char *path = NULL;
    char *error = NULL;
    mvcc_head_t head;
    if (data_dir_find(self->dir, self->log.generation, &path, &error) == 0 && path &&
        kv_rescue_open(&self->store, path, data_dir_scratch(self->dir), &error) == 0 &&
        !mvcc_damage_hides_auth(kv_rescue_damage(self->store)) &&
        mvcc_head(kv_rescue_reader(self->store), &head) == 0 && head.level <= FEATURE_LEVEL) {
        self->applied = head.applied_index;
    } else {
        kv_rescue_close(&self->store);
    }
    free(error);
    free(path);
}

/* Entries that are not known to be committed count too: the log records a commit only later, so an acknowledged
 * revocation may be among them. Returns whether it reached the end of the log. */
static bool replay_log(previous_data_t *self)
{
    const uint64_t last = self->has_log ? wal_recovered_last_index(&self->log) : 0;
    if (!self->has_log || self->applied < self->log.base_index || self->applied > last) {
        return false;
    }
    wal_reader_t *reader = wal_reader_new(io_posix(), data_dir_wal(self->dir), &self->log);
    bool is_intact = true;
    while (is_intact && self->applied < last) {
        entries_t span = {0};
        char *error = NULL;
        is_intact = wal_reader_read(reader, self->applied + 1, last, &span, &error) == 0;
        for (size_t i = 0; is_intact && i < span.count; i++) {
            is_intact = auth_replay_apply(&self->replay, &span.items[i]);
        }
        self->applied += span.count;
        entries_deinit(&span);
        free(error);
    }
    wal_reader_destroy(&reader);
    return is_intact && self->log_result == 0;
}

/* A restore starts a history without ancestors, but data that came from this very backup continues it too. */
static void examine(void *context, const data_dir_t *dir)
{
    const previous_search_t *search = context;
    const uint64_t history = search->backup->last.history;
    const bool is_from_backup = data_dir_was_restored_from(dir, search->identity);
    previous_data_t self = {.dir = dir};
    open_log(&self);
    /* Opening a store reads all its tables, so skip one that its log shows to be unrelated. */
    if (is_from_backup || self.log_result != 0 || log_has_history(&self, history)) {
        open_store(&self);
    }
    self.has_log &= is_log_of_store(&self);
    const bool is_related = is_from_backup || (self.has_log ? log_has_history(&self, history)
                                                            : store_has_history(&self, history));
    bool is_checked = false;
    if (is_related &&
        auth_replay_init(&self.replay, self.store ? kv_rescue_reader(self.store) : NULL)) {
        is_checked = replay_log(&self);
        is_checked &=
            revocations_find(search->out, search->backup, auth_replay_reader(&self.replay));
    }
    if (self.log_result != WAL_ABSENT || self.store) { /* the newest data comes last */
        search->out->is_checked = is_checked;
    }
    auth_replay_deinit(&self.replay);
    kv_rescue_close(&self.store);
    wal_recovered_deinit(&self.log);
}

void previous_data_find_revocations(const data_dir_t *dir, const backup_chain_t *backup,
                                    slice_t identity, revocations_t *out)
{
    previous_search_t search = {.backup = backup, .identity = identity, .out = out};
    data_dir_each_previous(dir, examine, &search);
}
