#include "store/data_dir/data_dir.h"

#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/text/text.h"
#include "base/xalloc.h"
#include "messages/damage.h"
#include "store/data_dir/data_dir_private.h"

/* "<pid>" padded with spaces and a newline: rewriting needs no truncation. */
enum { PID_BYTES = 16, CURRENT_BYTES_MAX = 32 };

/* ---- whose directory is it? ---- */

/* etcd names its segments "%016x-%016x.wal". */
static bool is_etcd_segment(const char *name)
{
    enum { DIGITS = 16 };
    static const char hex[] = "0123456789abcdef";
    return strspn(name, hex) == DIGITS && name[DIGITS] == '-' &&
           strspn(name + DIGITS + 1, hex) == DIGITS &&
           strcmp(name + DIGITS + 1 + DIGITS, ".wal") == 0;
}

static bool has_entry(io_t *io, const char *path, bool (*matches)(const char *name))
{
    char **names = NULL;
    size_t count = 0;
    bool found = false;
    if (io_list(io, path, &names, &count) == 0) {
        for (size_t i = 0; i < count; i++) {
            found = found || matches(names[i]);
        }
    }
    io_names_free(&names, count);
    return found;
}

/* Looks without touching: nothing of ours may end up in a directory of etcd's. */
static int check_foreign(const data_dir_t *self, const char *path, char **error)
{
    if (dir_has_file(self->io, self->current)) {
        return 0;
    }
    char *database = xasprintf("%s/snap/db", self->member);
    const char *sign = NULL;
    if (dir_has_file(self->io, database)) {
        sign = database;
    } else if (has_entry(self->io, self->wal, is_etcd_segment)) {
        sign = self->wal;
    }
    int outcome = 0;
    if (sign) {
        *error = xasprintf(
            "%s: the data directory belongs to etcd (%s): Quoral uses a different format and has "
            "not changed it; choose another --data-dir. To import the data, run: quoralutl "
            "snapshot restore %s --data-dir …, with the same --name and --initial-… flags",
            path, sign, path);
        outcome = DATA_DIR_FOREIGN;
    }
    free(database);
    return outcome;
}

/* ---- the lock ---- */

static int report_locked(io_t *io, io_file_t *file, const char *path, char **error)
{
    char pid[PID_BYTES + 1] = "";
    size_t len = 0;
    if (io_read(io, file, pid, PID_BYTES, 0, &len) < 0) {
        len = 0;
    }
    pid[strspn(pid, "0123456789")] = '\0';
    *error = xasprintf("%s: the directory is in use by another process (pid %s)", path,
                       len > 0 && pid[0] ? pid : "unknown");
    return DATA_DIR_LOCKED;
}

static int lock_dir(io_t *io, const char *dir, io_file_t **file_p, char **error)
{
    char *path = xasprintf("%s/LOCK", dir);
    int rc = io_open(io, path, IO_WRITE | IO_CREATE, file_p);
    if (rc < 0) {
        rc = io_error(error, rc, "cannot open %s", path);
        goto done;
    }
    rc = io_lock(io, *file_p);
    if (rc == -EWOULDBLOCK) {
        rc = report_locked(io, *file_p, dir, error);
        goto done;
    }
    if (rc == 0) {
        char pid[PID_BYTES + 1];
        (void)snprintf(pid, sizeof pid, "%-*ld\n", PID_BYTES - 1, (long)getpid());
        rc = io_write(io, *file_p, slice(pid, PID_BYTES), 0);
    }
    if (rc < 0) {
        rc = io_error(error, rc, "cannot lock %s", path);
    }
done:
    free(path);
    return rc;
}

/* ---- generations ---- */

char *generation_path(const data_dir_t *self, uint64_t generation)
{
    return xasprintf("%s/%" PRIu64, self->root, generation);
}

/* A decimal number without leading zeros, up to `end`. */
static bool parse_generation(const char *text, char end, uint64_t *generation)
{
    enum { DIGITS_MAX = 19 };
    size_t digits = strspn(text, "0123456789");
    if (digits == 0 || digits > DIGITS_MAX || text[digits] != end || text[0] == '0') {
        return false;
    }
    *generation = strtoull(text, NULL, 10);
    return true;
}

static int write_current(const data_dir_t *self, uint64_t generation, char **error)
{
    char *text = xasprintf("%" PRIu64 "\n", generation);
    int rc = dir_replace_file(self->io, self->root, "CURRENT", slice_str(text), error);
    free(text);
    return rc;
}

/* 0, -ENOENT without an error text, DATA_DIR_CORRUPT or < 0. */
static int read_generation(data_dir_t *self, char **error)
{
    io_file_t *file = NULL;
    int rc = io_open(self->io, self->current, 0, &file);
    if (rc == -ENOENT) {
        return rc;
    }
    char text[CURRENT_BYTES_MAX + 1] = "";
    size_t len = 0;
    if (rc == 0) {
        rc = io_read(self->io, file, text, CURRENT_BYTES_MAX, 0, &len);
    }
    int closed = io_close(self->io, &file);
    rc = rc == 0 ? closed : rc;
    if (rc < 0) {
        return io_error(error, rc, "cannot read %s", self->current);
    }
    if (!parse_generation(text, '\n', &self->generation) || strchr(text, '\n') != text + len - 1) {
        *error = xasprintf("%s: the file does not contain a valid generation number" DAMAGE_REMEDY,
                           self->current);
        return DATA_DIR_CORRUPT;
    }
    return 0;
}

static int read_current(data_dir_t *self, char **error)
{
    int rc = read_generation(self, error);
    if (rc != 0) {
        return rc;
    }
    self->store = generation_path(self, self->generation);
    rc = dir_is_missing(self->io, self->store)
             ? migration_dir_roll_back(data_dir_migration(self), error)
             : 0;
    if (rc < 0) {
        return rc;
    }
    if (rc > 0) {
        *error = xasprintf("%s refers to generation %" PRIu64 ", which is missing" DAMAGE_REMEDY,
                           self->current, self->generation);
        return DATA_DIR_CORRUPT;
    }
    return 0;
}

/* Without CURRENT there must be no data: a first start that was cut short leaves an empty
 * directory at most. */
static int check_no_data(const data_dir_t *self, char **error)
{
    char **names = NULL;
    size_t count = 0;
    int rc = io_list(self->io, self->root, &names, &count);
    if (rc < 0) {
        return rc == -ENOENT ? 0 : io_error(error, rc, "cannot list %s", self->root);
    }
    for (size_t i = 0; rc == 0 && i < count; i++) {
        uint64_t generation = 0;
        char **inside = NULL;
        size_t inside_count = 0;
        if (!parse_generation(names[i], '\0', &generation)) {
            continue;
        }
        char *path = generation_path(self, generation);
        if (io_list(self->io, path, &inside, &inside_count) != 0 || inside_count > 0) {
            *error = xasprintf("%s is missing, but there is data in %s" DAMAGE_REMEDY,
                               self->current, path);
            rc = DATA_DIR_CORRUPT;
        }
        io_names_free(&inside, inside_count);
        free(path);
    }
    io_names_free(&names, count);
    return rc;
}

static int make_first(data_dir_t *self, char **error)
{
    self->is_store_missing = false;
    int rc = dir_make(self->io, self->root, self->member, error);
    rc = rc ? rc : dir_make(self->io, self->store, self->root, error);
    return rc == 0 ? write_current(self, self->generation, error) : rc;
}

int data_dir_check_new(const data_dir_t *self, char **error)
{
    bool is_empty = false;
    int rc = dir_is_empty(self->io, self->store, &is_empty, error);
    if (rc == 0 && !is_empty) {
        *error =
            xasprintf("there is no write-ahead log in %s, but there is a store in %s: --wal-dir is "
                      "wrong, its disk is not mounted, or the log has been lost" DAMAGE_REMEDY,
                      self->wal, self->store);
        return DATA_DIR_CORRUPT;
    }
    return rc;
}

int data_dir_limit(const data_dir_t *self, char **error)
{
    return dir_create_file(self->io, self->member, LIMITED_FILE, error);
}

bool data_dir_is_limited(const data_dir_t *self)
{
    char *path = xasprintf("%s/" LIMITED_FILE, self->member);
    bool yes = dir_has_file(self->io, path);
    free(path);
    return yes;
}

/* An interrupted migration resumes from its copy, so the copy is not a leftover. */
static bool is_migration_copy(const data_dir_t *self, uint64_t generation)
{
    char *path = generation_path(self, generation);
    bool yes = generation == self->generation + 1 && migration_dir_is_copy(self->io, path);
    free(path);
    return yes;
}

/* Removes all generations but the one in force. */
static int clean(data_dir_t *self, char **error)
{
    char **names = NULL;
    size_t count = 0;
    int rc = io_list(self->io, self->root, &names, &count);
    if (rc < 0) {
        return io_error(error, rc, "cannot list %s", self->root);
    }
    for (size_t i = 0; rc == 0 && i < count; i++) {
        uint64_t generation = 0;
        if (parse_generation(names[i], '\0', &generation) && generation != self->generation &&
            !is_migration_copy(self, generation)) {
            rc = data_dir_remove(self, generation, error);
        }
    }
    io_names_free(&names, count);
    return rc ? rc : migration_dir_clean(data_dir_migration(self), error);
}

int data_dir_find(const data_dir_t *self, uint64_t marked, char **path_p, char **error)
{
    *path_p = NULL;
    if (marked != 0 && marked < self->generation) {
        *error = xasprintf("the write-ahead log refers to a snapshot in generation %" PRIu64
                           ", but %s refers to generation %" PRIu64
                           ": the log was damaged or does not belong to this store" DAMAGE_REMEDY,
                           marked, self->current, self->generation);
        return DATA_DIR_CORRUPT;
    }
    if (self->is_store_missing && marked <= self->generation) {
        return 0;
    }
    char *path = generation_path(self, marked ? marked : self->generation);
    if (marked > self->generation && dir_is_missing(self->io, path)) {
        *error = xasprintf(
            "the write-ahead log refers to a snapshot in %s, which is missing" DAMAGE_REMEDY, path);
    } else if (migration_dir_is_copy(self->io, path)) {
        *error =
            xasprintf("%s is damaged: %s is an unfinished copy" DAMAGE_REMEDY, self->current, path);
    } else {
        *path_p = path;
        return 0;
    }
    free(path);
    return DATA_DIR_CORRUPT;
}

int data_dir_settle(data_dir_t *self, uint64_t marked, char **error)
{
    char *path = NULL;
    int rc = data_dir_find(self, marked, &path, error);
    free(path);
    if (rc == 0 && self->is_store_missing) {
        rc = make_first(self, error);
    }
    if (rc == 0 && marked > self->generation) {
        rc = data_dir_switch(self, marked, error);
    }
    return rc ? rc : clean(self, error);
}

int data_dir_prepare(data_dir_t *self, uint64_t *generation, char **path_p, char **error)
{
    uint64_t next = (self->prepared > self->generation ? self->prepared : self->generation) + 1;
    char *path = generation_path(self, next);
    int rc = dir_remove(self->io, path, error);
    rc = rc ? rc : dir_make(self->io, path, self->root, error);
    if (rc != 0) {
        free(path);
        return rc;
    }
    self->prepared = next;
    *generation = next;
    *path_p = path;
    return 0;
}

int data_dir_seal(data_dir_t *self, uint64_t generation, char **error)
{
    char *path = generation_path(self, generation);
    int rc = migration_dir_mark(self->io, path, error); /* syncs the directory, too */
    free(path);
    return rc;
}

int data_dir_switch(data_dir_t *self, uint64_t generation, char **error)
{
    assert(generation > self->generation);
    int rc = write_current(self, generation, error);
    if (rc < 0) {
        return rc;
    }
    free(self->store);
    self->store = generation_path(self, generation);
    self->generation = generation;
    return 0;
}

int data_dir_remove(data_dir_t *self, uint64_t generation, char **error)
{
    assert(generation != self->generation);
    char *path = generation_path(self, generation);
    int rc = keep_or_remove(self, path, error);
    if (rc == 0) {
        rc = io_sync_dir(self->io, self->root);
        rc = rc < 0 ? io_error(error, rc, "cannot sync the directory %s", self->root) : 0;
    }
    free(path);
    return rc;
}

/* ---- life ---- */

static bool is_segment(const char *name)
{
    return text_ends_with(name, ".wal");
}

/* A log without a store means that the store was lost. Whether an empty one can replace it is not known until the log
 * has been read. */
int data_dir_load(data_dir_t *self, char **error)
{
    free(self->store);
    self->store = NULL;
    self->is_store_missing = false;
    int rc = read_current(self, error);
    if (rc != -ENOENT) {
        return rc;
    }
    self->generation = 1;
    self->store = generation_path(self, self->generation);
    self->is_store_missing = true;
    rc = check_no_data(self, error);
    return rc || has_entry(self->io, self->wal, is_segment) ? rc : make_first(self, error);
}

static int lock_all(data_dir_t *self, const data_dir_cfg_t *cfg, char **error)
{
    int rc = check_foreign(self, cfg->path, error);
    if (rc == 0) {
        rc = dir_make_path(self->io, self->member, error);
    }
    if (rc == 0) {
        rc = lock_dir(self->io, self->member, &self->lock, error);
    }
    if (rc == 0) {
        rc = dir_make_path(self->io, self->wal, error);
    }
    if (rc == 0 && cfg->wal_path) {
        rc = lock_dir(self->io, self->wal, &self->wal_lock, error);
    }
    return rc == 0 ? finish_setting_aside(self, error) : rc;
}

static data_dir_t *new_unlocked(io_t *io, const data_dir_cfg_t *cfg)
{
    assert(cfg->path && *cfg->path);
    data_dir_t *self = xcalloc(1, sizeof *self);
    self->io = io;
    self->path = xstrdup(cfg->path);
    self->member = xasprintf("%s/member", cfg->path);
    self->wal = cfg->wal_path ? xstrdup(cfg->wal_path) : xasprintf("%s/wal", self->member);
    self->root = xasprintf("%s/store", self->member);
    self->current = xasprintf("%s/CURRENT", self->root);
    self->scratch = xasprintf("%s/scratch.tmp", self->root);
    return self;
}

data_dir_t *data_dir_peek(io_t *io, const data_dir_cfg_t *cfg)
{
    data_dir_t *self = new_unlocked(io, cfg);
    char *error = NULL;
    self->is_store_missing = read_generation(self, &error) != 0;
    free(error);
    return self;
}

int data_dir_lock(data_dir_t **self_p, io_t *io, const data_dir_cfg_t *cfg, char **error)
{
    data_dir_t *self = new_unlocked(io, cfg);
    *error = NULL;
    int rc = lock_all(self, cfg, error);
    if (rc != 0) {
        data_dir_close(&self);
    }
    *self_p = self;
    return rc;
}

int data_dir_open(data_dir_t **self_p, io_t *io, const data_dir_cfg_t *cfg, char **error)
{
    int rc = data_dir_lock(self_p, io, cfg, error);
    rc = rc ? rc : data_dir_load(*self_p, error);
    if (rc != 0) {
        data_dir_close(self_p);
    }
    return rc;
}

void data_dir_close(data_dir_t **self_p)
{
    data_dir_t *self = *self_p;
    if (!self) {
        return;
    }
    /* Closing a lock file loses nothing that matters: its content is for error messages. */
    int unlocked = io_close(self->io, &self->wal_lock);
    unlocked |= io_close(self->io, &self->lock);
    (void)unlocked;
    free(self->path);
    free(self->member);
    free(self->wal);
    free(self->root);
    free(self->current);
    free(self->scratch);
    free(self->store);
    free(self);
    *self_p = NULL;
}

const char *data_dir_wal(const data_dir_t *self)
{
    return self->wal;
}

uint64_t data_dir_generation(const data_dir_t *self)
{
    return self->generation;
}

const char *data_dir_store(const data_dir_t *self)
{
    return self->store;
}

const char *data_dir_scratch(const data_dir_t *self)
{
    return self->scratch;
}

io_t *data_dir_io(const data_dir_t *self)
{
    return self->io;
}

migration_dir_t data_dir_migration(const data_dir_t *self)
{
    return (migration_dir_t){.io = self->io,
                             .root = self->root,
                             .store = self->store,
                             .scratch = self->scratch,
                             .generation = self->generation};
}
