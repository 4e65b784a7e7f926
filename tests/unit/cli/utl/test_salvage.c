/* quoralutl verify and salvage on data directories with seeded damage, against a model of what was written. The
 * directories are written with the applier and kv_leveldb, in small files. QUORAL_SEEDS="first count" runs others. */
#include <fcntl.h>
#include <glob.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/encoding/crc32c.h"
#include "base/prng.h"
#include "base/xalloc.h"
#include "cli/utl/utl.h"
#include "messages/raft_log/operations.h"
#include "messages/version.h"
#include "store/data_dir/data_dir.h"
#include "store/etcd/import.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "store/record_log/record_log_format.h"
#include "store/record_log/record_log_rescue.h"
#include "tests/support/applier_rig.h"
#include "tests/support/migration_steps.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"
#include "tests/support/wal_bytes.h"

enum { KEYS = 300, ENTRIES_MAX = 1000, LEASES = 3, TERM = 3, SEGMENT_ENTRIES = 150 };
enum { TEXT_BYTES = 128, SEGMENT_BYTES = 1 << 17 };

typedef struct {
    int32_t value; /* a number that the value is made from */
    int32_t create_revision, mod_revision, version, lease; /* version 0: the key does not exist */
} cell_t;

typedef struct {
    char *dir, *data, *out;
    prng_t prng;
    /* The model. */
    cell_t (*at)[KEYS]; /* by revision */
    int32_t revision, compacted, values, roles;
    bool has_lease[LEASES + 1];
    /* The member. */
    applier_rig_t *rig; /* NULL once entries only go into the log */
    buf_t payloads[ENTRIES_MAX + 1];
    uint64_t last_index;
    /* The output of the last command. */
    char *text;
} member_t;

static slice_t key_text(int key, char out[TEXT_BYTES])
{
    return slice(out, (size_t)snprintf(out, TEXT_BYTES, "/key/%03d/%060d", key, 0));
}

static slice_t value_text(int32_t value, char out[TEXT_BYTES])
{
    return slice(out, (size_t)snprintf(out, TEXT_BYTES, "<value %d>%0*d", value, value % 80, 0));
}

/* ---- writing: each function changes the model, and adds the entry that does the same ---- */

static void add_entry(member_t *self, uint32_t op, buf_t *request)
{
    assert_true(self->last_index < ENTRIES_MAX);
    buf_t *payload = &self->payloads[++self->last_index];
    buf_field_bytes(payload, op, buf_slice(request));
    buf_deinit(request);
    if (self->rig) {
        rig_add_entry(self->rig, ENTRY_NORMAL, buf_slice(payload));
        self->rig->test.now_us += RIG_SLEEP_US;
        rig_send(self->rig);
        rig_drain(self->rig);
        assert_null(outbox_fatal_text(self->rig->test.outbox));
    }
}

static void add_numbers(member_t *self, uint32_t op, uint64_t first, uint64_t second)
{
    buf_t request = {0};
    buf_field_u64(&request, 1, first);
    buf_field_u64(&request, 2, second);
    add_entry(self, op, &request);
}

static cell_t *next_revision(member_t *self)
{
    self->revision++;
    return memcpy(self->at[self->revision], self->at[self->revision - 1], sizeof *self->at);
}

/* Changes the newest revision of the model, and returns the PutRequest. */
static buf_t write_put(member_t *self, int key, int32_t lease, bool keeps_value)
{
    char text[TEXT_BYTES];
    cell_t *cell = &self->at[self->revision][key];
    *cell = (cell_t){.value = keeps_value ? cell->value : ++self->values,
                     .create_revision = cell->version ? cell->create_revision : self->revision,
                     .mod_revision = self->revision,
                     .version = cell->version + 1,
                     .lease = lease};
    buf_t request = {0};
    buf_field_bytes(&request, 1, key_text(key, text));
    if (!keeps_value) {
        buf_field_bytes(&request, 2, value_text(cell->value, text));
    }
    buf_field_u64(&request, 3, (uint64_t)lease);
    buf_field_u64(&request, 5, keeps_value);
    return request;
}

static void put(member_t *self, int key, int32_t lease, bool keeps_value)
{
    next_revision(self);
    buf_t request = write_put(self, key, lease, keeps_value);
    add_entry(self, OP_PUT, &request);
}

/* Deletes the keys from `first` up to `end` that have this lease, or all of them for lease 0. */
static void remove_cells(member_t *self, int first, int end, int32_t lease)
{
    bool has_begun = false;
    for (int key = first; key < end && key < KEYS; key++) {
        const cell_t *cell = &self->at[self->revision][key];
        if (cell->version && (!lease || cell->lease == lease)) {
            (has_begun ? self->at[self->revision] : next_revision(self))[key] = (cell_t){0};
            has_begun = true;
        }
    }
}

static void delete_range(member_t *self, int first, int end)
{
    char text[TEXT_BYTES];
    buf_t request = {0};
    remove_cells(self, first, end, 0);
    buf_field_bytes(&request, 1, key_text(first, text));
    buf_field_bytes(&request, 2, key_text(end, text));
    add_entry(self, OP_DELETE_RANGE, &request);
}

/* If `compared` has the value that the model says, puts `count` keys from `first` on. */
static void put_if(member_t *self, int compared, int first, int count)
{
    enum { TARGET_VALUE = 3 };
    char text[TEXT_BYTES];
    buf_t request = {0};
    buf_t part = {0};
    const cell_t *cell = &self->at[self->revision][compared];
    if (cell->version) {
        buf_field_u64(&part, 2, TARGET_VALUE);
        buf_field_bytes(&part, 3, key_text(compared, text));
        buf_field_bytes(&part, 7, value_text(cell->value, text));
        buf_field_bytes(&request, 1, buf_slice(&part));
    }
    next_revision(self);
    for (int key = first; key < first + count && key < KEYS; key++) {
        buf_t put_request = write_put(self, key, 0, false);
        buf_clear(&part);
        buf_field_bytes(&part, 2, buf_slice(&put_request));
        buf_field_bytes(&request, 2, buf_slice(&part));
        buf_deinit(&put_request);
    }
    buf_deinit(&part);
    add_entry(self, OP_TXN, &request);
}

static void add_role(member_t *self)
{
    char text[TEXT_BYTES];
    buf_t request = {0};
    buf_field_bytes(&request, 1, key_text(self->roles++, text));
    add_entry(self, OP_ROLE_ADD, &request);
}

static void toggle_lease(member_t *self, int32_t lease)
{
    if (self->has_lease[lease]) {
        remove_cells(self, 0, KEYS, lease);
        add_numbers(self, OP_LEASE_REVOKE, (uint64_t)lease, 0);
    } else {
        add_numbers(self, OP_LEASE_GRANT, 1000, (uint64_t)lease);
    }
    self->has_lease[lease] = !self->has_lease[lease];
}

static void write_randomly(member_t *self, int entries, bool has_level)
{
    for (int i = 0; i < entries; i++) {
        int key = (int)prng_below(&self->prng, KEYS);
        int32_t lease = 1 + (int32_t)prng_below(&self->prng, LEASES);
        uint64_t choice = prng_below(&self->prng, 100);
        if (choice < 55) {
            put(self, key, self->has_lease[lease] && choice < 15 ? lease : 0, false);
        } else if (choice < 62) {
            put(self, key, 0, self->at[self->revision][key].version > 0);
        } else if (choice < 82) {
            put_if(self, (int)prng_below(&self->prng, KEYS), key, 1 + (int)choice % 8);
        } else if (choice < 94) {
            delete_range(self, key, key + 1 + (int)choice % 4);
        } else if (choice < 97) {
            toggle_lease(self, lease);
        } else if (has_level) {
            add_role(self);
        }
    }
}

static void compact(member_t *self)
{
    int32_t first = self->compacted > 1 ? self->compacted : 1;
    self->compacted =
        first + 1 + (int32_t)prng_below(&self->prng, (uint64_t)(self->revision - first));
    add_numbers(self, OP_COMPACTION, (uint64_t)self->compacted, 0);
}

/* ---- the data directory ---- */

static void write_file(const char *path, slice_t content)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC, 0600);
    assert_int_equal(write(fd, content.data, content.len), content.len);
    close(fd);
}

static buf_t read_file(const char *path)
{
    buf_t content = {0};
    int fd = open(path, O_RDONLY);
    assert_true(fd >= 0);
    size_t size = (size_t)lseek(fd, 0, SEEK_END);
    assert_int_equal(pread(fd, buf_reserve(&content, size + 1), size, 0), size);
    buf_advance(&content, size);
    close(fd);
    return content;
}

static void close_store(void *kv)
{
    kv_close(&(kv_t *){kv});
}

static member_t *member_new(uint64_t seed)
{
    member_t *self = xcalloc(1, sizeof *self);
    self->dir = tmpdir_new_in_memory();
    self->data = xasprintf("%s/data", self->dir);
    self->out = xasprintf("%s/out.db", self->dir);
    self->prng.state = seed;
    self->at = xcalloc(ENTRIES_MAX + 2, sizeof *self->at);
    self->revision = 1;
    self->compacted = -1;
    data_dir_t *dir = NULL;
    kv_t *kv = NULL;
    char *error = NULL;
    bool is_migrated = false;
    assert_int_equal(data_dir_open(&dir, io_posix(), &(data_dir_cfg_t){.path = self->data}, &error),
                     0);
    assert_int_equal(migration_dir_is_migrated(data_dir_migration(dir), &is_migrated, &error), 0);
    const kv_leveldb_cfg_t cfg = {.path = data_dir_store(dir), .record_file_bytes = 30000};
    assert_int_equal(kv_leveldb_open(&kv, &cfg, &error), 0);
    data_dir_close(&dir);
    self->rig = rig_new_stopped();
    shared_unref(&self->rig->store);
    self->rig->store = shared_new(kv, close_store);
    rig_start(self->rig, 0, UINT32_MAX, NULL);
    return self;
}

static void flush(member_t *self)
{
    assert_int_equal(kv_flush(rig_kv(self->rig)), 0);
}

/* Later entries are only in the log. */
static void stop_store(member_t *self)
{
    flush(self);
    rig_destroy(&self->rig);
}

/* Writes the entries after `base`, each in a batch of its own. The last one is not known to be committed. */
static void write_log(member_t *self, uint64_t base)
{
    wal_bytes_t wal;
    wal_bytes_init(&wal, SEGMENT_BYTES);
    wal.header.base_term = base ? TERM : 0;
    for (uint64_t index = base; index < self->last_index; wal.header.sequence++) {
        wal.header.base_index = index;
        wal.header.commit = index == base ? base : wal.commit;
        wal.header.lsn = wal.lsn;
        memset(wal.data, 0, SEGMENT_BYTES);
        wal_bytes_header(&wal);
        for (int i = 0; i < SEGMENT_ENTRIES && index < self->last_index; i++) {
            wal.commit = index++;
            wal_bytes_entry(&wal, index, TERM, ENTRY_NORMAL, buf_slice(&self->payloads[index]));
            wal_bytes_seal(&wal);
        }
        char *path = xasprintf("%s/member/wal/%016" PRIx64 ".wal", self->data, wal.header.sequence);
        write_file(path, wal_bytes_slice(&wal));
        free(path);
        wal.header.base_term = TERM;
        wal.header.previous_end = wal.position;
        wal.header.previous_crc = wal.chain;
        if (index == self->last_index) { /* as a member records the end of its log */
            path = xasprintf("%s/member/wal/end-%016" PRIx64 "-%016" PRIx64, self->data,
                             wal.header.sequence, wal.position);
            write_file(path, slice(NULL, 0));
            free(path);
        }
    }
    wal_bytes_deinit(&wal);
}

static void member_destroy(member_t *self)
{
    for (size_t i = 0; i <= ENTRIES_MAX; i++) {
        buf_deinit(&self->payloads[i]);
    }
    tmpdir_destroy(&self->dir);
    free(self->data);
    free(self->out);
    free(self->at);
    free(self->text);
    free(self);
}

static glob_t find_files(const member_t *self, const char *pattern)
{
    glob_t files = {0};
    char *path = xasprintf("%s/member/%s", self->data, pattern);
    (void)glob(path, GLOB_BRACE, NULL, &files);
    free(path);
    return files;
}

/* Hashes the names and contents of all files. */
static uint32_t checksum(const member_t *self)
{
    glob_t files = find_files(self, "{*,*/*,*/*/*}");
    uint32_t sum = 0;
    for (size_t i = 0; i < files.gl_pathc; i++) {
        struct stat status;
        assert_int_equal(stat(files.gl_pathv[i], &status), 0);
        buf_t content = S_ISREG(status.st_mode) ? read_file(files.gl_pathv[i]) : (buf_t){0};
        buf_text(&content, files.gl_pathv[i]);
        sum = crc32c(sum, content.data, content.len);
        buf_deinit(&content);
    }
    globfree(&files);
    return sum;
}

/* ---- the commands ---- */

static int run(member_t *self, char *command, char *file)
{
    char *argv[] = {(char[]){"quoralutl"}, command, self->data, file};
    size_t len = 0;
    free(self->text);
    FILE *out = open_memstream(&self->text, &len);
    char *const env[] = {(char[]){"QUORAL_CONFIG_FILE=/dev/null"}, NULL};
    int code = utl_run(argv, file ? 4 : 3, env, out, out);
    assert_int_equal(fclose(out), 0);
    return code;
}

static int verify(member_t *self)
{
    return run(self, (char[]){"verify"}, NULL);
}

static int salvage(member_t *self)
{
    (void)unlink(self->out);
    return run(self, (char[]){"salvage"}, self->out);
}

static bool says(const member_t *self, const char *text)
{
    return strstr(self->text, text) != NULL;
}

static void require(const member_t *self, bool condition, const char *what)
{
    if (!condition) {
        (void)fputs(self->text, stderr);
        fail_msg("%s", what);
    }
}

static bool names_key(const member_t *self, const char *before, int key)
{
    char text[TEXT_BYTES];
    key_text(key, text);
    char *line = xasprintf("%s \"%s\"", before, text);
    bool is_named = says(self, line);
    free(line);
    return is_named;
}

/* Lines like `lost: all of the keys from "a\x00" up to "b"`. The escapes that occur sort like the bytes they mean. */
static bool names_range_with(const member_t *self, int key)
{
    char text[TEXT_BYTES];
    slice_t name = key_text(key, text);
    for (const char *at = self->text; (at = strstr(at, " of the keys from \"")); at++) {
        const char *from = strchr(at, '"') + 1;
        const char *end = strchr(from, '"');
        size_t from_len = strcspn(from, "\\\"");
        bool is_after = slice_compare(name, slice(from, from_len)) >= (from[from_len] == '\\');
        const char *to = end + strlen("\" up to \"");
        if (is_after && (strncmp(end, "\" on", 4) == 0 ||
                         slice_compare(name, slice(to, strcspn(to, "\""))) < 0)) {
            return true;
        }
    }
    return false;
}

/* ---- the snapshot against the model ---- */

static void check_revision(const member_t *self, kv_t *kv, const mvcc_head_t *head,
                           int64_t revision)
{
    for (int key = 0; key < KEYS; key++) {
        char texts[2][TEXT_BYTES];
        const cell_t *cell = &self->at[revision][key];
        const mvcc_range_t range = {.interval.key = key_text(key, texts[0]), .revision = revision};
        buf_t found = {0};
        assert_int_equal(mvcc_range(kv_latest(kv), head, &range, &found), 0);
        Etcdserverpb__RangeResponse *response =
            etcdserverpb__range_response__unpack(NULL, found.len, found.data);
        if (response->n_kvs) {
            const Mvccpb__KeyValue *got = response->kvs[0];
            require(self,
                    got->version == cell->version && got->mod_revision == cell->mod_revision &&
                        got->create_revision == cell->create_revision &&
                        got->lease == cell->lease &&
                        slice_equal(slice(got->value.data, got->value.len),
                                    value_text(cell->value, texts[1])),
                    "the snapshot has a key that the model has not, or has differently");
        } else if (cell->version) {
            require(self,
                    names_key(self, "lost: current value of", key) || names_range_with(self, key),
                    "a key is missing, and not listed as lost");
        }
        etcdserverpb__range_response__free_unpacked(response, NULL);
        buf_deinit(&found);
    }
}

static int count_role(void *count, slice_t name, slice_t value)
{
    (void)name;
    (void)value;
    ++*(int32_t *)count;
    return 0;
}

/* Restores the snapshot into memory, and returns its revision. */
static int64_t check_snapshot(member_t *self, int code)
{
    snapshot_file_t file;
    bolt_t bolt;
    imported_t imported;
    mvcc_head_t head;
    char *error = NULL;
    kv_t *kv = kv_memory_new();
    assert_int_equal(snapshot_file_open(&file, io_posix(), self->out, &error), 0);
    assert_int_equal(snapshot_file_check_hash(&file, &error), 0);
    assert_int_equal(snapshot_file_database(&file, &bolt, &error), 0);
    assert_null(import_chain(&(backup_chain_t){.bolt = bolt}, &(import_cfg_t){0}, kv, &imported));
    snapshot_file_close(&file);
    assert_int_equal(mvcc_head(kv_latest(kv), &head), 0);

    bool is_log_cut = says(self, "lost: any changes after");
    bool is_older = is_log_cut || says(self, "lost: all changes to keys");
    int32_t roles = 0;
    assert_int_equal(mvcc_auth_each(kv_latest(kv), AUTH_ROLE, count_role, &roles), 0);
    require(self, says(self, "lost: ") == (code == 2), "the exit status contradicts the output");
    require(self, head.revision <= self->revision, "the snapshot has a future revision");
    require(self, is_older || head.revision == self->revision, "an old state is shown as current");
    require(self, is_log_cut || roles == self->roles, "roles are missing");
    require(self, is_older || says(self, "lost: the history") || head.compacted == self->compacted,
            "history is missing, and not listed as lost");
    for (int32_t lease = 1; lease <= LEASES && !is_older && !says(self, "lost: some leases");
         lease++) {
        int64_t ttl_s = 0;
        require(self, (mvcc_lease_ttl(kv_latest(kv), lease, &ttl_s) == 0) == self->has_lease[lease],
                "the leases differ");
    }
    int64_t first = head.compacted > 1 ? head.compacted : 1;
    check_revision(self, kv, &head, head.revision);
    check_revision(self, kv, &head, first);
    check_revision(self, kv, &head,
                   first + (int64_t)prng_below(&self->prng, (uint64_t)(head.revision - first + 1)));
    kv_close(&kv);
    return head.revision;
}

/* Runs both commands and checks all that they promise. Returns the exit status of salvage. */
static int check(member_t *self)
{
    uint32_t before = checksum(self);
    int verdict = verify(self);
    require(self, verdict == 0 || verdict == 2, "verify has failed");
    bool is_hopeless = says(self, "cannot be salvaged");
    int code = salvage(self);
    assert_int_equal(checksum(self), before);
    require(self, is_hopeless == says(self, "cannot be proved intact"),
            "verify is wrong about whether salvage refuses");
    require(self, verdict == 2 || code == 0, "verify has missed damage");
    char *scratch = xasprintf("%s.salvaging", self->out);
    require(self, access(scratch, F_OK) != 0, "the scratch directory is left");
    free(scratch);
    if (code == 1) {
        require(self, says(self, "cannot be proved intact") || says(self, "has an intact entry"),
                "salvage has failed");
        require(self, access(self->out, F_OK) != 0, "a file is left");
    } else {
        check_snapshot(self, code);
    }
    return code;
}

/* ---- damage ---- */

typedef struct {
    char *path; /* NULL: there was no such file */
    buf_t content;
} undo_t;

static undo_t damage_file(member_t *self, const char *pattern)
{
    glob_t files = find_files(self, pattern);
    undo_t undo = {0};
    if (files.gl_pathc > 0) {
        undo.path = xstrdup(files.gl_pathv[prng_below(&self->prng, files.gl_pathc)]);
        undo.content = read_file(undo.path);
        buf_t content = read_file(undo.path);
        size_t used = content.len;
        while (used > 1 && content.data[used - 1] == 0) {
            used--;
        }
        size_t at = used ? prng_below(&self->prng, used) : 0;
        uint64_t kind = used ? prng_below(&self->prng, 10) : 9;
        if (kind < 6) {
            content.data[at] ^= (uint8_t)(1u << prng_below(&self->prng, 8));
        } else if (kind < 8) {
            for (size_t i = at; i < at + 700 && i < used; i++) {
                content.data[i] = kind == 6 ? 0 : (uint8_t)prng_next(&self->prng);
            }
        }
        write_file(undo.path, slice(content.data, kind == 8 ? at : content.len));
        assert_int_equal(kind == 9 ? unlink(undo.path) : 0, 0);
        buf_deinit(&content);
    }
    globfree(&files);
    return undo;
}

static void repair(undo_t *undo)
{
    if (undo->path) {
        write_file(undo->path, buf_slice(&undo->content));
    }
    free(undo->path);
    buf_deinit(&undo->content);
}

/* Flips a bit in the last place where this text is in the record log. */
static void damage_text(const member_t *self, slice_t text)
{
    glob_t files = find_files(self, "store/1/records-*");
    for (size_t i = files.gl_pathc; i-- > 0 && text.len;) {
        buf_t content = read_file(files.gl_pathv[i]);
        for (size_t at = content.len; at-- > 0 && text.len;) {
            if (slice_starts_with(slice_skip(buf_slice(&content), at), text)) {
                content.data[at + 1] ^= 4;
                write_file(files.gl_pathv[i], buf_slice(&content));
                text.len = 0;
            }
        }
        buf_deinit(&content);
    }
    assert_int_equal(text.len, 0);
    globfree(&files);
}

/* ---- tests ---- */

static member_t *random_member(uint64_t seed)
{
    member_t *self = member_new(seed);
    write_randomly(self, seed % 3 == 0 ? 150 : 0, false); /* in the first layout */
    add_numbers(self, OP_FEATURE_LEVEL_SET, FEATURE_LEVEL, 0);
    for (int round = 0; round < 3; round++) {
        write_randomly(self, 170, true);
        if (prng_below(&self->prng, 2)) {
            compact(self);
        }
        flush(self);
    }
    uint64_t applied = self->last_index;
    stop_store(self);
    write_randomly(self, 100, true);
    if (seed % 2) {
        compact(self);
    }
    write_log(self, seed % 4 == 0 ? 0 : applied - prng_below(&self->prng, 300));
    return self;
}

TEST(whatever_is_damaged_the_snapshot_has_only_what_was_written_and_the_rest_is_listed)
{
    static const char *const kinds[] = {
        "store/1/records-*",  "store/1/*.ldb",   "wal/*.wal",     "store/1/records-*",
        "store/1/*.ldb",      "store/1/*.ldb",   "wal/*.wal",     "store/1/records.list",
        "store/1/MANIFEST-*", "store/1/CURRENT", "store/CURRENT",
    };
    enum { KINDS = sizeof kinds / sizeof *kinds };
    const char *seeds = getenv("QUORAL_SEEDS");
    char *rest = NULL;
    uint64_t first = seeds ? strtoull(seeds, &rest, 10) : 1;
    uint64_t count = seeds ? strtoull(rest, NULL, 10) : 6;
    size_t outcomes[3] = {0};
    for (uint64_t seed = first; seed < first + count; seed++) {
        print_message("seed %" PRIu64 "\n", seed);
        member_t *member = random_member(seed);
        require(member, verify(member) == 0 && check(member) == 0, "damage where there is none");
        for (size_t i = 0; i < 2 * KINDS; i++) { /* one file, then two at a time */
            undo_t one = damage_file(member, kinds[i % KINDS]);
            undo_t other =
                damage_file(member, i < KINDS ? "none" : kinds[prng_below(&member->prng, 3)]);
            outcomes[check(member)]++;
            repair(&other);
            repair(&one);
        }
        member_destroy(member);
    }
    print_message("complete %zu, refused %zu, with losses %zu\n", outcomes[0], outcomes[1],
                  outcomes[2]);
    assert_true(outcomes[0] > 0 && outcomes[1] > 0 && outcomes[2] > 0);
}

/* Keys 0, 1 and 2 have the values 1, 2 and 3 from the revisions 2, 3 and 4. */
static member_t *small_member(void)
{
    member_t *self = member_new(1);
    add_numbers(self, OP_FEATURE_LEVEL_SET, FEATURE_LEVEL, 0);
    for (int key = 0; key < 3; key++) {
        put(self, key, 0, false);
    }
    return self;
}

TEST(a_damaged_old_value_costs_only_history)
{
    member_t *member = small_member();
    put(member, 0, 0, false);
    put(member, 1, 0, false);
    stop_store(member);
    write_log(member, 1);
    damage_text(member, slice_str("<value 1>"));
    assert_int_equal(verify(member), 2);
    assert_true(names_key(member, "damaged: earlier value of", 0) && says(member, "(revision 2)"));
    assert_int_equal(check(member), 2);
    assert_true(says(member, "lost: the history before revision 5\n"));
    assert_true(says(member, "Saved 3 keys at revision 6"));
    member_destroy(member);
}

TEST(a_key_whose_current_value_is_lost_does_not_get_its_previous_one)
{
    member_t *member = small_member();
    put(member, 0, 0, false);
    stop_store(member);
    put(member, 1, 0, false);
    write_log(member, 1);
    damage_text(member, slice_str("<value 4>"));
    assert_int_equal(verify(member), 2);
    assert_true(names_key(member, "damaged: current value of", 0));
    assert_int_equal(check(member), 2);
    assert_true(says(member, "Saved 2 keys at revision 6"));
    member_destroy(member);
}

TEST(a_lost_deletion_does_not_bring_the_key_back)
{
    char text[TEXT_BYTES];
    member_t *member = small_member();
    delete_range(member, 1, 2);
    stop_store(member);
    write_log(member, 1);
    damage_text(member, key_text(1, text));
    assert_int_equal(check(member), 2);
    assert_true(names_key(member, "lost: deletion event of", 1));
    assert_true(says(member, "Saved 2 keys at revision 5"));
    member_destroy(member);
}

TEST(the_log_replaces_a_lost_value)
{
    member_t *member = small_member();
    stop_store(member);
    put(member, 0, 0, false);
    write_log(member, 1);
    damage_text(member, slice_str("<value 1>"));
    assert_int_equal(check(member), 2);
    assert_true(says(member, "Saved 3 keys at revision 5"));
    assert_true(names_key(member, "not known to be committed: entry 5: put", 0));
    member_destroy(member);
}

TEST(no_key_changes_after_an_entry_that_needs_a_lost_value_but_roles_do)
{
    for (int is_txn = 0; is_txn < 2; is_txn++) {
        member_t *member = small_member();
        stop_store(member);
        put(member, 1, 0, false);
        if (is_txn) {
            put_if(member, 0, 5, 1);
        } else {
            put(member, 0, 0, true);
        }
        put(member, 2, 0, false);
        add_role(member);
        write_log(member, 1);
        damage_text(member, slice_str("<value 1>"));
        assert_int_equal(check(member), 2);
        assert_true(says(member, "Saved 2 keys at revision 5"));
        assert_true(is_txn ? names_key(member, "not applied: entry 6: transaction, put", 5)
                           : names_key(member, "not applied: entry 6: put", 0));
        assert_true(names_key(member, "not applied: entry 7: put", 2));
        member_destroy(member);
    }
}

TEST(a_complete_log_makes_up_for_a_lost_store)
{
    for (uint64_t base = 0; base < 2; base++) {
        member_t *member = small_member();
        stop_store(member);
        write_log(member, base);
        glob_t tables = find_files(member, "store/1/*.ldb");
        assert_int_equal(unlink(tables.gl_pathv[0]), 0);
        globfree(&tables);
        assert_int_equal(check(member), base == 0 ? 0 : 1);
        member_destroy(member);
    }
}

TEST(keys_in_a_damaged_table_are_rebuilt_from_the_record_log)
{
    char text[TEXT_BYTES];
    member_t *member = small_member();
    put_if(member, 0, 0, KEYS);
    delete_range(member, 150, 152);
    stop_store(member);
    put_if(member, 149, 148, 5);
    write_log(member, 1);
    glob_t tables = find_files(member, "store/1/*.ldb");
    buf_t table = read_file(tables.gl_pathv[0]);
    table.data[table.len / 2] ^= 1; /* most of the table is rows of `latest` */
    write_file(tables.gl_pathv[0], buf_slice(&table));
    assert_int_equal(verify(member), 2);
    assert_true(says(member, "damaged: index of the keys from"));
    assert_int_equal(check(member), 0);
    damage_text(member, value_text(1, text)); /* now the record log proves nothing */
    assert_int_equal(check(member), 2);
    assert_true(says(member, "lost: all of the keys from"));
    buf_deinit(&table);
    globfree(&tables);
    member_destroy(member);
}

TEST(damage_in_entries_that_the_store_has_applied_loses_nothing)
{
    member_t *member = small_member();
    write_randomly(member, 2 * SEGMENT_ENTRIES, true);
    stop_store(member);
    put(member, 0, 0, false);
    write_log(member, 1);
    glob_t segments = find_files(member, "wal/*.wal");
    write_file(segments.gl_pathv[0], slice_str("garbage"));
    globfree(&segments);
    assert_int_equal(verify(member), 2);
    assert_int_equal(check(member), 0);
    member_destroy(member);
}

TEST(a_row_inside_a_damaged_value_is_not_taken_for_a_row)
{
    enum { INNER_BYTES = 32 };
    const record_position_t first = {1, 0}, second = {2, 0}, inner = {5, 0};
    alignas(8) uint8_t value[4 + INNER_BYTES] = "Xyz";
    alignas(8) uint8_t row[INNER_BYTES];
    record_row_write(row, inner, slice_str("from another"));
    memcpy(value + 4, row, sizeof row); /* at a multiple of 8 in the file */
    member_t *member = member_new(1);
    stop_store(member);
    char *dir = xasprintf("%s/member/store/1", member->data);
    record_log_t *log = NULL;
    record_log_end_t end = {0};
    char *error = NULL;
    assert_int_equal(
        record_log_open(&log, &(record_log_cfg_t){.io = io_posix(), .path = dir}, &end, &error), 0);
    record_log_add(log, first, slice(value, sizeof value));
    record_log_add(log, second, slice_str("second"));
    assert_int_equal(record_log_write(log, &end, &error), 0);
    record_log_close(&log);
    damage_text(member, slice_str("Xyz"));
    record_rescue_t *rescue = NULL;
    slice_t found;
    assert_int_equal(record_rescue_open(&rescue, io_posix(), dir, inner, &error), 0);
    assert_false(record_rescue_get(rescue, first, &found) ||
                 record_rescue_get(rescue, inner, &found));
    assert_true(record_rescue_get(rescue, second, &found));
    record_rescue_close(&rescue);
    free(dir);
    member_destroy(member);
}

TEST(a_half_written_revision_is_completed_from_the_log_or_refused)
{
    for (int has_entry = 0; has_entry < 2; has_entry++) {
        member_t *member = small_member();
        put_if(member, 0, 0, KEYS);
        mvcc_t *mvcc = NULL;
        char *error = NULL;
        int64_t deleted = 0;
        const mvcc_interval_t all = {.key = slice_str("/"), .range_end = slice_str("0")};
        assert_int_equal(mvcc_new(&mvcc, rig_kv(member->rig), &error), 0);
        mvcc_limit_entry_bytes(mvcc, 50000);
        mvcc_entry_begin(mvcc, member->last_index + 1, TERM, 0);
        assert_int_equal(mvcc_delete_range(mvcc, &all, &deleted, NULL), 0);
        assert_true(mvcc_current(mvcc)->is_partial);
        mvcc_destroy(&mvcc); /* without the last part */
        stop_store(member);
        if (has_entry) {
            delete_range(member, 0, KEYS);
        }
        write_log(member, 1);
        assert_int_equal(verify(member), has_entry ? 0 : 2);
        assert_int_equal(has_entry ? check(member) : salvage(member), has_entry ? 0 : 1);
        assert_true(says(member, has_entry ? "Saved 0 keys" : "only part of revision 6"));
        assert_false(says(member, "not known to be committed"));
        member_destroy(member);
    }
}

TEST(both_current_files_can_be_lost)
{
    member_t *member = small_member();
    stop_store(member);
    write_log(member, 1);
    glob_t files = find_files(member, "store/{,1/}CURRENT");
    assert_int_equal(files.gl_pathc, 2);
    assert_int_equal(unlink(files.gl_pathv[0]) | unlink(files.gl_pathv[1]), 0);
    globfree(&files);
    assert_int_equal(verify(member), 2);
    assert_int_equal(check(member), 0);
    member_destroy(member);
}

/* The record log does not have keys that were last written below feature level 2. */
TEST(keys_of_the_first_layout_in_a_damaged_table_are_listed_as_a_range)
{
    member_t *member = member_new(1);
    put_if(member, 0, 0, KEYS);
    add_numbers(member, OP_FEATURE_LEVEL_SET, FEATURE_LEVEL, 0);
    put(member, 0, 0, false);
    stop_store(member);
    write_log(member, 1);
    glob_t tables = find_files(member, "store/1/*.ldb");
    buf_t table = read_file(tables.gl_pathv[0]);
    table.data[table.len / 3] ^= 1;
    write_file(tables.gl_pathv[0], buf_slice(&table));
    assert_int_equal(check(member), 2);
    assert_true(says(member, "lost: some of the keys from"));
    buf_deinit(&table);
    globfree(&tables);
    member_destroy(member);
}

TEST(an_existing_file_is_not_overwritten)
{
    member_t *member = small_member();
    stop_store(member);
    write_log(member, 1);
    write_file(member->out, slice_str("precious"));
    assert_int_equal(run(member, (char[]){"salvage"}, member->out), 1);
    assert_true(says(member, "already exists"));
    buf_t content = read_file(member->out);
    assert_true(slice_equal(buf_slice(&content), slice_str("precious")));
    buf_deinit(&content);
    member_destroy(member);
}

TEST(a_copy_of_etcd_is_salvaged_only_after_the_switch)
{
    for (int has_switched = 0; has_switched < 2; has_switched++) {
        member_t *self = member_new(1);
        add_numbers(self, OP_FEATURE_LEVEL_SET, FEATURE_LEVEL, 0);
        buf_t steps[] = {step_new(MIGRATE_START, 0), step_at(MIGRATE_COPY, 0, 5),
                         step_new(MIGRATE_PREPARE, 1),
                         step_at(has_switched ? MIGRATE_SWITCH : MIGRATE_COPY, 1, 5)};
        add_entry(self, OP_MIGRATE, &steps[0]);
        flush(self);
        stop_store(self);
        for (size_t i = 1; i < sizeof steps / sizeof *steps; i++) {
            add_entry(self, OP_MIGRATE, &steps[i]);
        }
        write_log(self, 0);
        assert_int_equal(salvage(self) == 0, has_switched);
        assert_int_equal(says(self, "unfinished copy of etcd"), !has_switched);
        assert_int_equal(access(self->out, F_OK) == 0, has_switched);
        member_destroy(self);
    }
}
