#include "cli/utl/stopped_member.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "messages/damage.h"
#include "messages/limits.h"
#include "messages/version.h"
#include "store/mvcc/maintenance/mvcc_audit.h"
#include "store/wal/wal_dir.h"
#include "store/wal/wal_reader.h"

const flag_def_t stopped_member_flags[] = {
    {"wal-dir", 0, FLAG_STRING, "",
     "the member's --wal-dir, if it has one that is not in its configuration"},
    {0},
};

/* Prints an error of the store or the log without the advice to run these very commands. */
static void report(stopped_member_t *self, const char *error)
{
    const char *advice = strstr(error, DAMAGE_REMEDY);
    size_t len = advice ? (size_t)(advice - error) : strlen(error);
    fprintf(self->out, "damaged file: %.*s\n", (int)len, error);
    self->damaged_files++;
}

static void report_and_free(stopped_member_t *self, char *error)
{
    report(self, error);
    free(error);
}

static bool exists(const char *dir, const char *name)
{
    char *path = xasprintf("%s/%s", dir, name);
    io_file_t *file = NULL;
    int rc = io_open(io_posix(), path, 0, &file);
    (void)io_close(io_posix(), &file); /* nothing was written */
    free(path);
    return rc != -ENOENT && rc != -ENOTDIR;
}

/* Locks the directory. A missing LOCK file is fine: a copied directory may lack it, and then no member is using it. */
static char *lock(const cli_t *cli, const char *dir, io_file_t **file_p)
{
    char *path = xasprintf("%s/LOCK", dir);
    char *error = NULL;
    uint64_t begin_us = clock_monotonic_us();
    int rc = io_open(io_posix(), path, 0, file_p);
    while (*file_p && (rc = io_lock(io_posix(), *file_p)) == -EWOULDBLOCK &&
           utl_wait(cli, begin_us)) {
    }
    if (rc == -EWOULDBLOCK) {
        error = xasprintf("%s is in use by another process: stop the member first", dir);
    } else if (rc < 0 && rc != -ENOENT) {
        io_error(&error, rc, "cannot lock %s", path);
    }
    free(path);
    return error;
}

/* ---- the store ---- */

static uint64_t parse_generation(const char *text, const char *end)
{
    size_t digits = strspn(text, "0123456789");
    return text[0] != '0' && strcmp(text + digits, end) == 0 ? strtoull(text, NULL, 10) : 0;
}

/* Returns 0 if CURRENT is missing or malformed. */
static uint64_t read_current(const char *root)
{
    enum { CURRENT_BYTES_MAX = 20 };
    char text[CURRENT_BYTES_MAX + 1] = "";
    char *path = xasprintf("%s/CURRENT", root);
    io_file_t *file = NULL;
    size_t len = 0;
    int rc = io_open(io_posix(), path, 0, &file);
    rc = rc ? rc : io_read(io_posix(), file, text, CURRENT_BYTES_MAX, 0, &len);
    (void)io_close(io_posix(), &file); /* nothing was written */
    free(path);
    return rc == 0 && strlen(text) == len ? parse_generation(text, "\n") : 0;
}

/* Returns the path of a generation, or NULL if it is missing. An interrupted migration leaves it as "<n>.before". */
static char *find_generation(const char *root, uint64_t generation)
{
    static const char *const suffixes[] = {"", ".before"};
    for (size_t i = 0; generation && i < sizeof suffixes / sizeof *suffixes; i++) {
        char *path = xasprintf("%s/%" PRIu64 "%s", root, generation, suffixes[i]);
        if (exists(path, ".")) {
            return path;
        }
        free(path);
    }
    return NULL;
}

/* Without CURRENT, a generation is known to be the right one only if it is complete and there is no other. */
static char *find_only_generation(const char *root)
{
    char **names = NULL;
    size_t count = 0;
    size_t found = 0;
    uint64_t generation = 0;
    (void)io_list(io_posix(), root, &names, &count); /* on failure there are no names */
    for (size_t i = 0; i < count; i++) {
        uint64_t number = parse_generation(names[i], "");
        generation = number ? number : generation;
        found += number != 0;
    }
    io_names_free(&names, count);
    char *path = found == 1 ? find_generation(root, generation) : NULL;
    if (path && !exists(path, "sound.log")) {
        free(path);
        path = NULL;
    }
    return path;
}

/* Chooses the store as the server does at startup: a snapshot recorded in the log takes precedence over CURRENT. */
static char *choose_store(stopped_member_t *self, const char *root)
{
    uint64_t current = read_current(root);
    uint64_t marked = self->log.generation;
    char *path = find_generation(root, marked > current ? marked : current);
    if (!path && marked > current) {
        report_and_free(self, xasprintf("%s/%" PRIu64 " is missing", root, marked));
        return NULL;
    }
    if (!path || !current) {
        report_and_free(self, xasprintf("%s/CURRENT does not name an existing store", root));
    }
    return path ? path : find_only_generation(root);
}

static char *read_store(stopped_member_t *self, const char *path)
{
    const kv_damage_t *damage = kv_rescue_damage(self->store);
    if (damage->table_error) {
        report(self, damage->table_error);
    }
    if (mvcc_damage_hides_auth(damage)) {
        kv_rescue_close(&self->store);
        return NULL;
    }
    if (mvcc_head(kv_rescue_reader(self->store), &self->head)) {
        report_and_free(self, xasprintf("%s: the row with its revision is malformed", path));
        kv_rescue_close(&self->store);
        return NULL;
    }
    if (self->head.level > FEATURE_LEVEL) {
        return xasprintf("the store has feature level %" PRIu64
                         ", but this version supports only up to %d: use a newer quoralutl",
                         self->head.level, FEATURE_LEVEL);
    }
    char *error = NULL;
    if (kv_rescue_open_records(self->store, mvcc_log_column(), (uint64_t)self->head.revision,
                               &error) == 0 &&
        damage->record_error) {
        report(self, damage->record_error);
    }
    self->needs_repair = !exists(path, "sound.log");
    return error;
}

static char *open_store(stopped_member_t *self, const char *member, const char *scratch)
{
    char *root = xasprintf("%s/store", member);
    char *path = choose_store(self, root);
    char *error = NULL;
    size_t damaged_before = self->damaged_files;
    int rc = path ? kv_rescue_open(&self->store, path, scratch, &error) : KV_ABSENT;
    if (rc == KV_ECORRUPT) {
        report_and_free(self, error);
        error = NULL;
    } else if (rc == 0) {
        error = read_store(self, path);
    } else if (rc == KV_ABSENT && path && self->log.base_index > 0) {
        report_and_free(self, xasprintf("%s does not contain a store", path));
    }
    self->is_store_damaged = !path || self->damaged_files > damaged_before;
    if (!self->store) {
        self->head = (mvcc_head_t){.revision = 1, .compacted = -1};
    }
    free(path);
    free(root);
    return error;
}

/* ---- the write-ahead log ---- */

/* Reads the log from a segment on, and returns wal_read's result. *error_p is set unless that is 0. */
static int read_log(const stopped_member_t *self, uint64_t first_sequence, wal_recovered_t *log,
                    char **error_p)
{
    const wal_read_cfg_t cfg = {.memory_bytes_max = LIMIT_SPAN_BYTES,
                                .first_sequence = first_sequence};
    *log = (wal_recovered_t){0};
    int rc = wal_read(io_posix(), self->wal_dir, &cfg, log, error_p);
    return rc == -EIO ? WAL_CORRUPT : rc;
}

static char *open_log(stopped_member_t *self, const char *member)
{
    char *error = NULL;
    int rc = read_log(self, 0, &self->log, &error);
    self->is_log_cut = rc != 0;
    if (rc == WAL_ABSENT && !exists(member, "store")) {
        free(error);
        return xasprintf("the member in %s is empty; `quorald reset` moves data to before-TIME/ in "
                         "that directory",
                         self->dirs.data);
    }
    if (rc == WAL_ABSENT) {
        report_and_free(self, xasprintf("%s: is --wal-dir missing or wrong?", error));
    } else if (rc > 0) {
        report(self, error);
    }
    if (rc > 0) {
        free(error);
        error = NULL;
    }
    return error;
}

/* Damage in entries that the store has applied loses nothing, if a later segment begins early enough. */
static void skip_applied_damage(stopped_member_t *self)
{
    uint64_t damaged = self->log.damaged_sequence;
    while (self->is_log_cut && damaged) {
        wal_recovered_t later;
        char *error = NULL;
        int rc = read_log(self, damaged + 1, &later, &error);
        if (rc == WAL_CORRUPT && later.damaged_sequence > damaged) {
            report(self, error);
        }
        free(error);
        damaged = later.damaged_sequence > damaged ? later.damaged_sequence : 0;
        if (rc >= 0 && later.segment_count > 0 && !later.is_partial &&
            later.base_index <= self->head.applied_index) {
            wal_recovered_deinit(&self->log);
            self->log = later;
            self->is_log_cut = rc != 0;
        } else {
            wal_recovered_deinit(&later);
        }
    }
}

/* Log Matching (Raft paper, 5.3): if index and term agree, so do all earlier entries. */
static char *compare_terms(const stopped_member_t *self, bool *agree)
{
    uint64_t index = self->head.applied_index;
    if (index == self->log.base_index) {
        *agree = index == 0 || self->log.base_term == self->head.term;
        return NULL;
    }
    entries_t entries = {0};
    char *error = NULL;
    wal_reader_t *reader = wal_reader_new(io_posix(), self->wal_dir, &self->log);
    *agree = wal_reader_read(reader, index, index, &entries, &error) == 0 &&
             entries.items[0].term == self->head.term;
    wal_reader_destroy(&reader);
    entries_deinit(&entries);
    return error;
}

static char *join_log(stopped_member_t *self)
{
    const wal_recovered_t *log = &self->log;
    uint64_t applied = self->head.applied_index;
    bool is_readable = log->segment_count > 0 && !log->is_partial;
    uint64_t last = is_readable ? wal_recovered_last_index(log) : 0;
    char *error = is_readable && log->base_index <= applied && applied <= last
                      ? compare_terms(self, &self->has_log)
                      : NULL;
    if (!error && !self->has_log && !self->is_log_cut && self->store) {
        report_and_free(
            self, xasprintf("%s: the log, with entries %" PRIu64 " to %" PRIu64
                            ", does not continue the store, which ends at entry %" PRIu64
                            " of term %" PRIu64,
                            self->wal_dir, log->base_index + 1, last, applied, self->head.term));
        self->is_log_cut = true;
    }
    self->last_index = self->has_log ? last : applied;
    uint64_t proved = applied + self->head.is_partial; /* only committed entries are applied */
    self->commit = self->has_log && log->commit > proved ? log->commit : proved;
    return error;
}

bool stopped_member_has_complete_log(const stopped_member_t *self)
{
    return self->has_log && !self->is_log_cut && self->log.base_index == 0;
}

/* ---- opening and closing ---- */

static char *check_kind(const char *data_dir, const char *member)
{
    char *error = utl_refuse_backup(data_dir);
    if (error || exists(member, "store")) {
        return error;
    }
    if (exists(member, "snap/db")) {
        return xasprintf(
            "%s is an etcd data directory: `quoralutl snapshot restore` can read it directly",
            data_dir);
    }
    return exists(member, "wal") || exists(member, "LOCK")
               ? NULL
               : xasprintf("%s is not the data directory of a Quoral member", data_dir);
}

char *stopped_member_open(stopped_member_t *self, const cli_t *cli, const char *data_dir,
                          const char *scratch)
{
    *self = (stopped_member_t){.out = cli->out};
    char *error = strcmp(flags_string(&cli->flags, "write-out"), "simple") != 0
                      ? xstrdup("this command only supports --write-out=simple")
                      : member_dirs_choose(&self->dirs, cli, data_dir);
    if (error) {
        return error;
    }
    const char *flag = flags_string(&cli->flags, "wal-dir");
    const char *wal_dir = *flag ? flag : self->dirs.wal;
    char *member = xasprintf("%s/member", self->dirs.data);
    self->wal_dir = wal_dir ? xstrdup(wal_dir) : xasprintf("%s/wal", member);
    error = check_kind(self->dirs.data, member);
    error = error ? error : lock(cli, member, &self->lock);
    error = error ? error : lock(cli, self->wal_dir, &self->wal_lock);
    error = error ? error : open_log(self, member);
    error = error ? error : open_store(self, member, scratch);
    if (!error) {
        skip_applied_damage(self);
        error = join_log(self);
    }
    free(member);
    return error;
}

void stopped_member_close(stopped_member_t *self)
{
    kv_rescue_close(&self->store);
    wal_recovered_deinit(&self->log);
    free(self->wal_dir);
    member_dirs_deinit(&self->dirs);
    (void)io_close(io_posix(), &self->wal_lock); /* nothing was written */
    (void)io_close(io_posix(), &self->lock);
    *self = (stopped_member_t){0};
}
