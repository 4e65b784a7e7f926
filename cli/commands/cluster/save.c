#include "cli/commands/cluster/save.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"

enum { HASH_BYTES = SAVE_HASH_BYTES, BLOCK_BYTES = 512 };

/* Large, aligned writes let the kernel use large pages for the file, which cost less to write back and to drop. */
enum { WRITE_BYTES = 512 << 10 };

/* The file is written back in steps while it arrives, with a few steps in flight. */
enum { WRITEBACK_STEP_BYTES = 4 << 20, WRITEBACK_LAG_BYTES = 4 * WRITEBACK_STEP_BYTES };

const char *save_reason(save_t *self)
{
    self->rc = -errno;
    const char *text = strerror(errno);
    (void)snprintf(self->reason, sizeof self->reason, "%c%s", tolower((unsigned char)*text),
                   text + 1);
    return self->reason;
}

static void save_write(save_t *self, const uint8_t *data, size_t len)
{
    while (len > 0 && !self->error) {
        ssize_t n = write(self->fd, data, len);
        if (n >= 0) {
            data += n;
            len -= (size_t)n;
        } else if (errno != EINTR) {
            self->error = xasprintf("write: %s", save_reason(self));
        }
    }
}

/* Keeps the disk busy during the transfer, so that the final sync is short, and drops what has reached the disk from
 * the page cache, so that a backup does not evict the data of a member on the same machine. */
static void write_back(save_t *self)
{
    while (!self->error && self->bytes - self->written_back >= WRITEBACK_STEP_BYTES) {
        off_t next = (off_t)self->written_back;
        self->written_back += WRITEBACK_STEP_BYTES;
        off_t old = next - WRITEBACK_LAG_BYTES;
        if (sync_file_range(self->fd, next, WRITEBACK_STEP_BYTES, SYNC_FILE_RANGE_WRITE) != 0 ||
            old < 0) {
            continue; /* if the call is unsupported, the final fsync does all the work */
        }
        /* Waiting consumes a writeback error, so the final fsync would not report it again. */
        if (sync_file_range(self->fd, old, WRITEBACK_STEP_BYTES, SYNC_FILE_RANGE_WAIT_BEFORE) !=
            0) {
            self->error = xasprintf("write: %s", save_reason(self));
        }
        (void)posix_fadvise(self->fd, old, WRITEBACK_STEP_BYTES, POSIX_FADV_DONTNEED);
    }
}

/* Hashes the data, holding back the last HASH_BYTES, which may be the trailing hash. */
static void save_digest(save_t *self, const uint8_t *data, size_t len)
{
    while (len > 0) {
        if (self->last_len == HASH_BYTES) {
            size_t out = len < HASH_BYTES ? len : HASH_BYTES;
            EVP_DigestUpdate(self->digest, self->last, out);
            memmove(self->last, self->last + out, HASH_BYTES - out);
            self->last_len -= out;
        }
        if (self->last_len == 0 && len > HASH_BYTES) {
            size_t hashed = len - HASH_BYTES;
            EVP_DigestUpdate(self->digest, data, hashed);
            data += hashed;
            len -= hashed;
        }
        size_t free_space = HASH_BYTES - self->last_len;
        size_t n = len < free_space ? len : free_space;
        memcpy(self->last + self->last_len, data, n);
        self->last_len += n;
        data += n;
        len -= n;
    }
}

static void write_pending(save_t *self)
{
    self->bytes += self->pending.len;
    save_digest(self, self->pending.data, self->pending.len);
    save_write(self, self->pending.data, self->pending.len);
    buf_clear(&self->pending);
    if (self->is_own_file) {
        write_back(self);
    }
}

static void add_blob(save_t *self, slice_t blob)
{
    while (blob.len > 0) {
        size_t free_space = WRITE_BYTES - self->pending.len;
        size_t len = blob.len < free_space ? blob.len : free_space;
        buf_append(&self->pending, blob.data, len);
        blob = slice_skip(blob, len);
        if (len == free_space) {
            write_pending(self);
        }
    }
}

/* Reads the fields in place, because unpacking would copy the blob. */
bool save_message(void *arg, const uint8_t *message, size_t size)
{
    save_t *self = arg;
    slice_t response = slice(message, size);
    if (!wire_is_valid(response)) {
        self->error = xstrdup("the server's response is malformed");
        return false;
    }
    slice_t version = wire_get_bytes(response, PB_SNAPSHOT_RESPONSE_VERSION);
    self->version = self->version ? self->version : xstrndup(version.data, version.len);
    add_blob(self, wire_get_bytes(response, PB_SNAPSHOT_RESPONSE_BLOB));
    return !self->error;
}

/* Verifies the trailing hash. etcdctl does not, but a file that was corrupted in transit is useless as a backup. */
static void check(save_t *self)
{
    uint8_t hash[HASH_BYTES];
    if (self->error) {
        return;
    }
    if (self->bytes % BLOCK_BYTES != HASH_BYTES) {
        self->error =
            xasprintf("sha256 checksum not found [bytes: %llu]", (unsigned long long)self->bytes);
    } else if (!EVP_DigestFinal_ex(self->digest, hash, NULL) ||
               memcmp(hash, self->last, sizeof hash) != 0) {
        self->error = xstrdup("the snapshot does not match the checksum that the server sent");
    }
}

void save_begin(save_t *self)
{
    self->digest = EVP_MD_CTX_new();
    if (!self->digest || !EVP_DigestInit_ex(self->digest, EVP_sha256(), NULL)) {
        self->error = xstrdup("SHA-256 is not available");
    }
}

void save_end(save_t *self)
{
    write_pending(self);
    buf_deinit(&self->pending);
    check(self);
    EVP_MD_CTX_free(self->digest);
}
