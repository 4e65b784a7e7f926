/* Fuzzes the opening of a record log. Depending on the first byte, the rest is either the raw content of one file, or
 * commands that write files with valid checksums and arbitrary content. The log must either be rejected with a message,
 * or support reading, writing, reclaiming and reopening. */
#include <assert.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/encoding/crc32c.h"
#include "base/xalloc.h"
#include "store/record_log/record_log_list.h"
#include "tests/support/fault_io.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

#define DIR "/data/db"

enum { FILE_BYTES = 1024, ROWS_MAX = 2000, FILES_MAX = 3 };

static uint8_t take(slice_t *in)
{
    if (in->len == 0) {
        return 0;
    }
    uint8_t byte = in->data[0];
    *in = slice_skip(*in, 1);
    return byte;
}

/* Usually returns `right`, the value that a correct writer would use. */
static uint64_t near(slice_t *in, uint64_t right)
{
    uint8_t byte = take(in);
    return byte % 8 ? right : right + byte / 8 - 8;
}

static void put_file(fault_io_t *disk, uint64_t frame, slice_t content)
{
    char *path = xasprintf(DIR "/records-%016x", (unsigned)frame);
    io_file_t *file;
    int rc = io_open(fault_io(disk), path, IO_WRITE | IO_CREATE | IO_EMPTY, &file);
    rc = rc ? rc : io_write(fault_io(disk), file, content, 0);
    assert(rc == 0);
    (void)rc;
    io_close(fault_io(disk), &file);
    free(path);
}

/* ---- files with valid checksums ---- */

typedef struct {
    slice_t *in;
    buf_t file;
    uint64_t frame;
    record_position_t last;
    record_trailer_t trailer;
    record_group_t groups[64];
} forger_t;

static void forge_row(forger_t *self, uint32_t *check)
{
    record_position_t at = {near(self->in, self->last.main + 1), take(self->in) % 4 / 3};
    uint8_t value[64] = {0};
    size_t len = take(self->in) % sizeof value;
    size_t bytes = (size_t)record_row_bytes(len);
    uint64_t offset = self->file.len;
    uint32_t crc = record_row_write(buf_reserve(&self->file, bytes), at, slice(value, len));
    buf_advance(&self->file, bytes);
    *check = crc32c(*check, &crc, sizeof crc);
    if (self->trailer.groups < sizeof self->groups / sizeof self->groups[0]) {
        self->groups[self->trailer.groups++] = (record_group_t){
            .main = at.main,
            .sub = at.sub,
            .units = (uint32_t)near(self->in, offset / 8),
            .step = {(uint16_t)(near(self->in, 8) - 8)},
        };
    }
    if (self->trailer.rows++ == 0) {
        self->trailer.first_main = at.main;
        self->trailer.first_sub = at.sub;
    }
    self->trailer.row_bytes += bytes;
    self->last = at;
}

static void forge_frame(forger_t *self)
{
    size_t start = self->file.len;
    uint32_t check = 0;
    uint32_t rows = take(self->in) % 4;
    uint32_t deletions = take(self->in) % 4;
    buf_reserve(&self->file, sizeof(record_frame_header_t));
    buf_advance(&self->file, sizeof(record_frame_header_t));
    for (uint32_t i = 0; i < rows; i++) {
        forge_row(self, &check);
    }
    size_t rest = (size_t)record_deletions_bytes(deletions) + sizeof(record_frame_end_t);
    uint8_t *list = buf_reserve(&self->file, rest) + sizeof(uint32_t);
    for (uint32_t i = 0; i < deletions; i++) {
        record_position_t at = {near(self->in, self->last.main - i), 0};
        record_deletion_write(list + (size_t)i * RECORD_DELETION_BYTES, at);
    }
    buf_advance(&self->file, rest);
    record_frame_header_t header = {
        .frame = near(self->in, self->frame),
        .rows = (uint32_t)near(self->in, rows),
        .deletions = deletions,
        .previous = (uint32_t)near(self->in, self->trailer.deletions / 8),
    };
    record_frame_seal(self->file.data + start, self->file.len - start, &header, check);
    if (deletions) {
        self->trailer.deletions = start;
        self->trailer.list_bytes += record_deletions_bytes(deletions);
    }
    self->frame++;
}

static void forge_trailer(forger_t *self)
{
    record_trailer_t *trailer = &self->trailer;
    trailer->last_frame = near(self->in, self->frame - 1);
    trailer->last_main = near(self->in, self->last.main);
    trailer->last_sub = self->last.sub;
    trailer->rows = near(self->in, trailer->rows);
    trailer->row_bytes = near(self->in, trailer->row_bytes);
    trailer->deletions = near(self->in, trailer->deletions);
    trailer->body_bytes = self->file.len;
    for (uint64_t i = 0; i < trailer->groups; i++) {
        record_group_seal(&self->groups[i]);
    }
    buf_append(&self->file, self->groups, (size_t)trailer->groups * sizeof self->groups[0]);
    record_trailer_seal(trailer);
    buf_append(&self->file, trailer, sizeof *trailer);
}

/* Writes a file list for the first `count` files, with arbitrary rows marked as deleted. */
static void forge_list(fault_io_t *disk, slice_t *in, record_listed_t *files, size_t count)
{
    record_list_t list = {.items = files, .count = count, .generation = take(in)};
    for (size_t i = 0; i < count; i++) {
        record_listed_t *file = &files[i];
        list.frame = near(in, file->last_frame);
        file->last_frame = near(in, file->last_frame);
        file->generation = near(in, 0);
        uint64_t groups = take(in) % 8;
        if (groups > 0) {
            uint8_t bits[8] = {0};
            for (uint64_t j = 0; j < groups; j++) {
                bits[j] = take(in);
            }
            file->dead = record_dead_new(NULL, groups);
            file->dead->rows = near(in, groups);
            file->dead->bytes = near(in, groups * 60);
            record_dead_set_bits(file->dead, 0, slice(bits, (size_t)groups));
        }
    }
    bool is_certain;
    char *error = NULL;
    int rc = record_list_write(&list, fault_io(disk), DIR, &is_certain, &error);
    assert(rc == 0);
    (void)rc;
    for (size_t i = 0; i < count; i++) {
        record_dead_unref(&files[i].dead);
    }
}

static uint64_t forge_files(fault_io_t *disk, slice_t *in)
{
    record_listed_t finished[FILES_MAX] = {{0}};
    size_t count = 0;
    forger_t forger = {.in = in, .frame = 1};
    for (int files = 1 + take(in) % FILES_MAX; files > 0; files--) {
        uint64_t first = forger.frame;
        record_file_header_t header;
        record_file_header_seal(&header, near(in, first));
        buf_clear(&forger.file);
        buf_append(&forger.file, &header, sizeof header);
        memset(&forger.trailer, 0, sizeof forger.trailer);
        forger.trailer.first_frame = near(in, first);
        for (int frames = 1 + take(in) % 4; frames > 0; frames--) {
            forge_frame(&forger);
        }
        if (files > 1 || take(in) % 2) {
            forge_trailer(&forger);
            finished[count++] =
                (record_listed_t){.first_frame = first, .last_frame = forger.frame - 1};
        }
        put_file(disk, first, buf_slice(&forger.file));
    }
    buf_deinit(&forger.file);
    size_t listed = take(in) % (FILES_MAX + 1);
    if (listed > 0) {
        forge_list(disk, in, finished, listed < count ? listed : count);
    }
    return near(in, forger.frame - 1);
}

/* ---- using the log ---- */

static void read_all(record_log_t *log, const record_log_end_t *end)
{
    record_log_view_t *view = record_log_view_new(log);
    record_log_cursor_t *cursor = record_log_cursor_new(view, end);
    record_position_t last = {0};
    int rows = 0;
    record_log_cursor_seek(cursor, last);
    for (; record_log_cursor_valid(cursor) && rows < ROWS_MAX; rows++) {
        slice_t value;
        last = record_log_cursor_position(cursor);
        int rc = record_log_get(view, last, &value);
        assert(rc == 0 || rc == KV_ABSENT || rc == KV_ECORRUPT);
        (void)rc;
        record_log_cursor_next(cursor);
    }
    assert(rows < ROWS_MAX);
    rows = 0;
    for (record_log_cursor_last(cursor); record_log_cursor_valid(cursor) && rows < ROWS_MAX;
         rows++) {
        record_log_cursor_prev(cursor);
    }
    assert(rows < ROWS_MAX);
    record_log_cursor_destroy(&cursor);
    record_log_view_destroy(&view);
}

static void use(record_log_t *log, record_log_end_t *end)
{
    atomic_bool stop = false;
    char *error = NULL;
    read_all(log, end);
    for (uint64_t i = 1; i < 8; i++) {
        record_log_add(log, (record_position_t){end->last.main + 1, 0}, slice_str("another row"));
        record_log_delete(log, (record_position_t){end->last.main - i, 0});
        int rc = record_log_write(log, end, &error);
        assert(rc == 0);
        (void)rc;
    }
    int rc = record_log_sync(log, &error);
    assert(rc == 0);
    rc = record_log_reclaim(log, end->frame, &stop, &error);
    assert(rc == 0 || (rc == KV_ECORRUPT && error));
    free(error);
    read_all(log, end);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    slice_t in = slice(data, len);
    fault_io_t *disk = fault_io_new(1);
    io_make_dir(fault_io(disk), DIR);
    record_log_end_t end = {.frame = 1, .last = {1u << 20, 0}};
    if (take(&in) % 4 == 0) {
        put_file(disk, 1, in);
    } else {
        end.frame = forge_files(disk, &in);
    }
    record_log_cfg_t cfg = {.io = fault_io(disk), .path = DIR, .file_bytes = FILE_BYTES};
    for (int start = 0; start < 2; start++) {
        char *error = NULL;
        record_log_t *log;
        int rc = record_log_open(&log, &cfg, &end, &error);
        assert(rc == 0 || (rc == KV_ECORRUPT && error && !log));
        if (rc == 0) {
            use(log, &end);
        }
        record_log_close(&log);
        free(error);
    }
    fault_io_destroy(&disk);
    return 0;
}
