#include "store/wal/wal_dir.h"

#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/damage.h"
#include "messages/limits.h"
#include "store/wal/wal_end.h"
#include "store/wal/wal_spare.h"

/* ---- which segments are there ---- */

typedef struct {
    uint64_t *items;
    size_t count;
    /* The highest end marker. A directory that was copied over another one may have two. */
    wal_end_t end;
} sequences_t;

/* "%016x.wal" */
static bool parse_name(const char *name, uint64_t *sequence)
{
    enum { DIGITS = 16 };
    if (strspn(name, "0123456789abcdef") != DIGITS || strcmp(name + DIGITS, ".wal") != 0) {
        return false;
    }
    *sequence = strtoull(name, NULL, 16);
    return *sequence != 0;
}

bool wal_is_own_file(const char *name)
{
    uint64_t sequence;
    wal_end_t end;
    return parse_name(name, &sequence) || wal_end_parse(name, &end);
}

/* In ascending order, since names sort like numbers. */
static int list_segments(io_t *io, const char *dir, sequences_t *found, char **error)
{
    char **names;
    size_t count;
    *found = (sequences_t){0};
    int rc = io_list(io, dir, &names, &count);
    if (rc == -ENOENT) {
        return 0;
    }
    if (rc < 0) {
        return io_error(error, rc, "listing %s", dir);
    }
    found->items = xcalloc(count + 1, sizeof *found->items);
    for (size_t i = 0; i < count; i++) {
        uint64_t sequence;
        wal_end_t end;
        if (parse_name(names[i], &sequence)) {
            found->items[found->count++] = sequence;
        } else if (wal_end_parse(names[i], &end)) {
            found->end = end;
        }
    }
    io_names_free(&names, count);
    return 0;
}

/* ---- making a new one ---- */

wal_initial_t wal_initial_cluster(wal_identity_t identity, bytes_t *configuration)
{
    wal_initial_t initial = {.identity = identity, .term = 1, .commit = 1};
    entry_t entry = {.index = 1, .term = 1, .type = ENTRY_CONFIGURATION, .payload = configuration};
    entries_append(&initial.entries, &entry);
    return initial;
}

static wal_header_t initial_header(const wal_initial_t *initial)
{
    return (wal_header_t){
        .sequence = 1,
        .identity = initial->identity,
        .term = initial->term,
        .vote = initial->vote,
        .commit = initial->base_index,
        .base_index = initial->base_index,
        .base_term = initial->base_term,
        .segment_bytes = initial->segment_bytes ? initial->segment_bytes : LIMIT_WAL_SEGMENT_BYTES,
        .configuration_index = initial->configuration_index,
        .configuration = bytes_slice(initial->configuration),
    };
}

static bytes_t *initial_batch(const wal_initial_t *initial, uint64_t offset, uint32_t seed)
{
    size_t records_len = 0;
    for (size_t i = 0; i < initial->entries.count; i++) {
        records_len += wal_record_entry_size(&initial->entries.items[i]);
    }
    assert(records_len <= LIMIT_WAL_BATCH_BYTES);
    uint8_t *data;
    bytes_t *batch = bytes_alloc(wal_batch_size(records_len), &data);
    uint8_t *out = data + WAL_BATCH_HEADER_BYTES;
    for (size_t i = 0; i < initial->entries.count; i++) {
        out = wal_record_entry(out, &initial->entries.items[i]);
    }
    wal_batch_t header = {
        .offset = offset,
        .commit = initial->commit,
        .records_len = (uint32_t)records_len,
        .records = (uint32_t)initial->entries.count,
    };
    wal_batch_seal(data, &header, seed, seed);
    return batch;
}

/* The directory's own name must be durable too. */
static int sync_parent(io_t *io, const char *dir, char **error)
{
    char *parent = xstrdup(dir);
    size_t len = strlen(parent);
    while (len > 1 && parent[len - 1] == '/') {
        parent[--len] = '\0';
    }
    char *slash = strrchr(parent, '/');
    if (slash) {
        slash[slash == parent ? 1 : 0] = '\0';
    }
    const char *name = slash ? parent : ".";
    int rc = io_sync_dir(io, name);
    if (rc < 0) {
        io_error(error, rc, "syncing directory %s", name);
    }
    free(parent);
    return rc;
}

static int write_first_segment(io_t *io, const char *dir, const wal_initial_t *initial,
                               char **error)
{
    wal_header_t header = initial_header(initial);
    size_t size = wal_header_size(header.configuration.len);
    uint8_t *header_bytes = xmalloc(size);
    uint32_t seed = wal_header_encode(&header, header_bytes);
    bytes_t *batch = initial_batch(initial, size, seed);
    assert(size + bytes_len(batch) <= header.segment_bytes);

    wal_spare_t spare = {.io = io, .dir = dir};
    io_file_t *file = NULL;
    int rc = wal_spare_publish(&spare, header.sequence, header.segment_bytes,
                               slice(header_bytes, size), bytes_slice(batch), &file, error);
    wal_spare_deinit(&spare);
    if (rc == 0 && (rc = io_close(io, &file)) < 0) {
        io_error(error, rc, "closing the first log segment in %s", dir);
    }
    bytes_unref(&batch);
    free(header_bytes);
    return rc;
}

int wal_create(io_t *io, const char *dir, const wal_initial_t *initial, char **error)
{
    sequences_t found;
    int rc = list_segments(io, dir, &found, error);
    if (rc < 0) {
        return rc;
    }
    free(found.items);
    if (found.count > 0 || found.end.sequence != 0) {
        *error = xasprintf("%s already contains a write-ahead log", dir);
        return WAL_PRESENT;
    }
    rc = io_make_dir(io, dir);
    if (rc < 0) {
        return io_error(error, rc, "creating directory %s", dir);
    }
    rc = sync_parent(io, dir, error);
    return rc < 0 ? rc : write_first_segment(io, dir, initial, error);
}

/* ---- reading one ---- */

/* Reads a file into new zeroed memory, without touching the pages that stay zero. The page faults for an almost empty
 * segment would take a third of the CPU time of a member's start. */
static int read_sparse(io_t *io, io_file_t *file, size_t size, uint8_t **data_p, size_t *len,
                       size_t *zero_tail_bytes)
{
    enum { PIECE_BYTES = 65536 };
    free(*data_p);
    *data_p = xcalloc(size + 1, 1);
    uint8_t *piece = xmalloc(PIECE_BYTES);
    size_t got = 0;
    size_t used = 0;
    int rc = 0;
    for (*len = 0; *len < size; *len += got) {
        rc = io_read(io, file, piece, size - *len < PIECE_BYTES ? size - *len : PIECE_BYTES, *len,
                     &got);
        if (rc < 0 || got == 0) {
            break;
        }
        if (piece[0] != 0 || memcmp(piece, piece + 1, got - 1) != 0) {
            memcpy(*data_p + *len, piece, got);
            used = *len + got;
        }
    }
    free(piece);
    while (used > 0 && (*data_p)[used - 1] == 0) {
        used--;
    }
    *zero_tail_bytes = *len - used;
    return rc;
}

/* `zero_tail_bytes` is NULL for a segment that is expected to be full. */
static int read_file(io_t *io, io_file_t *file, const char *path, uint8_t **data_p, size_t *len,
                     size_t *zero_tail_bytes, char **error)
{
    uint64_t size;
    int rc = io_size(io, file, &size);
    if (rc < 0) {
        return io_error(error, rc, "getting the size of %s", path);
    }
    if (size > LIMIT_WAL_FILE_BYTES) {
        *error = xasprintf("%s: %" PRIu64 " bytes exceeds the maximum size of a log segment", path,
                           size);
        return WAL_CORRUPT;
    }
    if (zero_tail_bytes) {
        rc = read_sparse(io, file, (size_t)size, data_p, len, zero_tail_bytes);
    } else {
        *data_p = xrealloc(*data_p, (size_t)size + 1);
        rc = io_read(io, file, *data_p, (size_t)size, 0, len);
    }
    return rc < 0 ? io_error(error, rc, "reading %s", path) : 0;
}

static int load_segment(io_t *io, const char *path, uint8_t **data_p, size_t *len,
                        size_t *zero_tail_bytes, char **error)
{
    io_file_t *file = NULL;
    int rc = io_open(io, path, 0, &file);
    if (rc < 0) {
        return io_error(error, rc, "opening %s", path);
    }
    rc = read_file(io, file, path, data_p, len, zero_tail_bytes, error);
    int closed = io_close(io, &file);
    return rc == 0 && closed < 0 ? io_error(error, closed, "closing %s", path) : rc;
}

int wal_segment_corrupt(const char *path, wal_fault_t fault, char **error)
{
    *error = xasprintf("%s is corrupt at offset %" PRIu64 ": %s" DAMAGE_REMEDY, path, fault.offset,
                       fault.reason);
    return WAL_CORRUPT;
}

/* The last batch is copied rather than read again later: if its sync failed, the page cache holds the only copy
 * and may drop it at any time. */
static void note_end(wal_recovered_t *recovered, slice_t content)
{
    size_t from = (size_t)recovered->last_batch;
    size_t to = (size_t)recovered->position;
    recovered->last_batch_bytes = bytes_new(content.data + from, to - from);
    recovered->torn_end = recovered->is_torn ? content.len - recovered->zero_tail_bytes : to;
}

/* *buffer_p is reused from one segment to the next. */
static int read_segment(io_t *io, const char *dir, uint64_t sequence, bool is_newest,
                        uint8_t **buffer_p, wal_recovered_t *recovered, char **error)
{
    char *path = wal_segment_path(dir, sequence);
    size_t len = 0;
    wal_fault_t fault;
    recovered->zero_tail_bytes = 0;
    int rc = load_segment(io, path, buffer_p, &len, is_newest ? &recovered->zero_tail_bytes : NULL,
                          error);
    if (rc == 0 &&
        wal_recover_segment(recovered, slice(*buffer_p, len), sequence, is_newest, &fault)) {
        recovered->may_be_newer = wal_may_be_newer(fault.reason);
        rc = wal_segment_corrupt(path, fault, error);
    }
    if (rc == 0 && is_newest) {
        note_end(recovered, slice(*buffer_p, len));
    }
    free(path);
    return rc;
}

static int missing_segment(const char *dir, uint64_t sequence, char **error)
{
    *error = xasprintf("%s: segment %016" PRIx64 ".wal is missing" DAMAGE_REMEDY, dir, sequence);
    return WAL_CORRUPT;
}

static int read_segments(io_t *io, const char *dir, const uint64_t *sequences, size_t count,
                         wal_recovered_t *recovered, char **error)
{
    uint8_t *buffer = NULL;
    int rc = 0;
    for (size_t i = 0; i < count && rc == 0; i++) {
        uint64_t sequence = sequences[0] + i;
        rc = sequences[i] == sequence
                 ? read_segment(io, dir, sequence, i + 1 == count, &buffer, recovered, error)
                 : missing_segment(dir, sequence, error);
        recovered->damaged_sequence = rc ? sequence : 0;
    }
    free(buffer);
    return rc;
}

static wal_end_t end_of(const wal_recovered_t *recovered)
{
    size_t count = recovered->segment_count;
    return (wal_end_t){.sequence = count ? recovered->segments[count - 1].sequence : 0,
                       .offset = recovered->position};
}

/* A member that has lost the end of its log has forgotten entries and votes that others rely on. */
static int check_end(const char *dir, wal_recovered_t *recovered, char **error)
{
    wal_end_t end = end_of(recovered);
    wal_end_t recorded = recovered->recorded_end;
    if (!wal_end_is_before(end, recorded)) {
        return 0;
    }
    char *marker = wal_end_path(dir, recorded);
    if (end.sequence < recorded.sequence) {
        recovered->damaged_sequence = end.sequence ? end.sequence + 1 : recorded.sequence;
        *error = xasprintf("%s: segment %016" PRIx64
                           ".wal is missing, although %s records that the log reached "
                           "it" DAMAGE_REMEDY,
                           dir, recovered->damaged_sequence, marker);
    } else {
        recovered->damaged_sequence = end.sequence;
        *error = xasprintf("%s: segment %016" PRIx64 ".wal ends at offset %" PRIu64
                           ", although %s records that "
                           "it was written up to offset %" PRIu64 DAMAGE_REMEDY,
                           dir, end.sequence, end.offset, marker, recorded.offset);
    }
    free(marker);
    return WAL_CORRUPT;
}

int wal_read(io_t *io, const char *dir, const wal_read_cfg_t *cfg, wal_recovered_t *recovered,
             char **error)
{
    sequences_t found;
    int rc = list_segments(io, dir, &found, error);
    if (rc < 0) {
        return rc;
    }
    size_t skipped = 0;
    while (skipped < found.count && found.items[skipped] < cfg->first_sequence) {
        skipped++;
    }
    recovered->memory_bytes_max = cfg->memory_bytes_max;
    recovered->recorded_end = found.end;
    if (skipped < found.count) {
        rc = read_segments(io, dir, found.items + skipped, found.count - skipped, recovered, error);
    } else if (found.count > 0 || found.end.sequence == 0) {
        *error = xasprintf("%s contains no write-ahead log", dir);
        rc = WAL_ABSENT;
    }
    free(found.items);
    return rc ? rc : check_end(dir, recovered, error);
}

/* ---- making it writable ---- */

/* The last write of the process before may not have been synced, or its fdatasync may have failed
 * and left the pages marked clean. So the last batch is written and synced again before recovery
 * reports it as durable. An unfinished write after it is overwritten with zeros. */
static int make_durable(io_t *io, const char *path, const wal_recovered_t *recovered)
{
    uint64_t end = recovered->position;
    io_file_t *file = NULL;
    int rc = io_open(io, path, IO_WRITE, &file);
    if (rc == 0) {
        rc = io_write(io, file, bytes_slice(recovered->last_batch_bytes), recovered->last_batch);
    }
    if (rc == 0 && recovered->torn_end > end) {
        rc = io_write_zeros(io, file, recovered->torn_end - end, end);
    }
    rc = rc ? rc : io_sync(io, file);
    int closed = io_close(io, &file);
    return rc ? rc : closed;
}

/* A spare from before, and a rename that may not have reached the disk. */
static int tidy_dir(io_t *io, const char *dir, char **error)
{
    char *spare = wal_spare_path(dir);
    int rc = io_remove(io, spare);
    if (rc < 0) {
        io_error(error, rc, "removing %s", spare);
    }
    free(spare);
    if (rc == 0 && (rc = io_sync_dir(io, dir)) < 0) {
        io_error(error, rc, "syncing directory %s", dir);
    }
    return rc;
}

int wal_repair(io_t *io, const char *dir, wal_recovered_t *recovered, char **error)
{
    assert(recovered->segment_count > 0 && recovered->damaged_sequence == 0);
    char *path = wal_segment_path(dir, end_of(recovered).sequence);
    int rc = make_durable(io, path, recovered);
    if (rc < 0) {
        io_error(error, rc, "repairing the end of %s", path);
    }
    free(path);
    bytes_unref(&recovered->last_batch_bytes);
    recovered->torn_end = 0;
    rc = rc ? rc : tidy_dir(io, dir, error);
    return rc ? rc : wal_end_record(io, dir, &recovered->recorded_end, end_of(recovered), error);
}
