#include "store/etcd/increment.h"

#include <errno.h>
#include <lz4.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"

#define FORMAT    "quoral increment 1"
#define MALFORMED "an increment of the backup is malformed"

enum {
    BLOCK_BYTES = 256 << 10, /* the last row of a block may exceed it */
    LZ4_RATIO_MAX = 255
};

/* ---- reading ---- */

const char *increment_parse(slice_t file, increment_t *out)
{
    uint8_t hash[BACKUP_HASH_BYTES];
    slice_t content = slice(file.data, file.len > sizeof hash ? file.len - sizeof hash : 0);
    out->hash = slice_skip(file, content.len);
    if (!EVP_Digest(content.data, content.len, hash, NULL, EVP_sha256(), NULL) ||
        !slice_equal(out->hash, slice(hash, sizeof hash))) {
        return "is damaged or truncated";
    }
    out->predecessor = wire_get_bytes(content, PB_INCREMENT_PREDECESSOR);
    bool is_known =
        wire_is_valid(content) &&
        slice_equal(wire_get_bytes(content, PB_INCREMENT_FORMAT), slice_str(FORMAT)) &&
        description_parse(wire_get_bytes(content, PB_INCREMENT_DESCRIPTION), &out->description);
    return is_known ? NULL : "has a format that this version does not know";
}

static bool decompress(slice_t block, buf_t *rows)
{
    uint64_t size = 0;
    if (wire_varint(&block, &size) || size > LZ4_MAX_INPUT_SIZE || block.len > INT32_MAX ||
        size > block.len * LZ4_RATIO_MAX) {
        return false;
    }
    buf_clear(rows);
    char *to = (char *)buf_reserve(rows, size);
    buf_advance(rows, size);
    return LZ4_decompress_safe((const char *)block.data, to, (int)block.len, (int)size) ==
           (int)size;
}

static bool take_bytes(slice_t *rest, slice_t *out)
{
    uint64_t len = 0;
    if (wire_varint(rest, &len) || len > rest->len) {
        return false;
    }
    *out = slice(rest->data, len);
    *rest = slice_skip(*rest, len);
    return true;
}

char *increment_rows(slice_t file, uint32_t field, backup_row_fn *take, void *context)
{
    slice_t content = slice(file.data, file.len - BACKUP_HASH_BYTES);
    wire_field_t block = {0};
    buf_t rows = {0};
    char *error = NULL;
    while (!error && wire_next(&content, &block) == 0) {
        if (block.number != field) {
            continue;
        }
        error = block.type == WIRE_LEN && decompress(block.data, &rows) ? NULL : xstrdup(MALFORMED);
        for (slice_t rest = buf_slice(&rows); !error && rest.len;) {
            backup_row_t row;
            bool is_whole = take_bytes(&rest, &row.key) && take_bytes(&rest, &row.value) &&
                            take_bytes(&rest, &row.note);
            error = is_whole ? take(context, &row) : xstrdup(MALFORMED);
        }
    }
    buf_deinit(&rows);
    return error;
}

/* ---- writing ---- */

static void write_out(increment_writer_t *self)
{
    if (self->rc == 0) {
        EVP_DigestUpdate(self->digest, self->out.data, self->out.len);
        self->rc = io_write(self->io, self->file, buf_slice(&self->out), self->written);
    }
    self->written += self->out.len;
    buf_clear(&self->out);
}

static void end_block(increment_writer_t *self)
{
    self->rc = self->rows.len > LZ4_MAX_INPUT_SIZE ? -EFBIG : self->rc;
    if (self->rc == 0 && self->rows.len) {
        int bound = LZ4_compressBound((int)self->rows.len); /* with this space, LZ4 cannot fail */
        buf_clear(&self->block);
        buf_varint(&self->block, self->rows.len);
        char *to = (char *)buf_reserve(&self->block, (size_t)bound);
        int len = LZ4_compress_default((char *)self->rows.data, to, (int)self->rows.len, bound);
        buf_advance(&self->block, (size_t)len);
        buf_field_bytes(&self->out, self->field, buf_slice(&self->block));
        write_out(self);
    }
    buf_clear(&self->rows);
}

void increment_begin(increment_writer_t *self, io_t *io, const char *path,
                     const description_t *description, slice_t predecessor)
{
    *self = (increment_writer_t){.io = io, .digest = EVP_MD_CTX_new()};
    self->rc = self->digest && EVP_DigestInit_ex(self->digest, EVP_sha256(), NULL)
                   ? io_open(io, path, IO_WRITE | IO_CREATE | IO_EMPTY, &self->file)
                   : -ENOMEM;
    description_write(description, &self->block);
    buf_field_bytes(&self->out, PB_INCREMENT_FORMAT, slice_str(FORMAT));
    buf_field_bytes(&self->out, PB_INCREMENT_DESCRIPTION, buf_slice(&self->block));
    buf_field_bytes(&self->out, PB_INCREMENT_PREDECESSOR, predecessor);
    write_out(self);
}

void increment_add(increment_writer_t *self, uint32_t field, const backup_row_t *row)
{
    if (field != self->field || self->rows.len >= BLOCK_BYTES) {
        end_block(self);
    }
    self->field = field;
    const slice_t parts[] = {row->key, row->value, row->note};
    for (size_t i = 0; i < sizeof parts / sizeof *parts; i++) {
        buf_varint(&self->rows, parts[i].len);
        buf_append(&self->rows, parts[i].data, parts[i].len);
    }
}

int increment_end(increment_writer_t *self, uint8_t hash[BACKUP_HASH_BYTES])
{
    end_block(self);
    int rc = self->rc || EVP_DigestFinal_ex(self->digest, hash, NULL) ? self->rc : -ENOMEM;
    rc = rc ? rc : io_write(self->io, self->file, slice(hash, BACKUP_HASH_BYTES), self->written);
    rc = rc ? rc : io_sync(self->io, self->file);
    int closed = io_close(self->io, &self->file);
    EVP_MD_CTX_free(self->digest);
    buf_deinit(&self->rows);
    buf_deinit(&self->block);
    buf_deinit(&self->out);
    return rc ? rc : closed;
}
