#include "store/etcd/snapshot_file.h"

#include <errno.h>
#include <inttypes.h>
#include <openssl/evp.h>
#include <stdlib.h>

#include "base/buf.h"
#include "base/encoding/file_kind.h"
#include "base/xalloc.h"

/* A database is a whole number of sectors, so the remainder of the file's size shows whether a hash follows it. */
enum { SECTOR_BYTES = 512, HASH_BYTES = 32 };

static int map(snapshot_file_t *self)
{
    uint64_t bytes = 0;
    int rc = io_size(self->io, self->file, &bytes);
    if (rc || bytes == 0) {
        return rc;
    }
    const uint8_t *data = NULL;
    rc = io_map(self->io, self->file, bytes, &data);
    if (rc) {
        return rc;
    }
    self->mapped = slice(data, bytes);
    size_t hash = bytes % SECTOR_BYTES == HASH_BYTES ? HASH_BYTES : 0;
    self->content = slice(data, bytes - hash);
    self->hash = slice_skip(self->mapped, bytes - hash);
    return 0;
}

/* Recognizes the usual ways in which a backup is not a plain, complete database. Returns NULL if it finds none of them.
 * The errors start with etcdutl's text for such files. */
static char *find_flaw(slice_t file, const char *path)
{
    const char *kind = file.len == 0 ? "empty" : file_kind_packed(file);
    if (kind) {
        return xasprintf("invalid database: %s is %s", path, kind);
    }
    if (bolt_ends_in_first_page(file)) {
        return xasprintf("invalid database: %s is truncated after %zu bytes", path, file.len);
    }
    uint64_t expected = bolt_expected_bytes(file);
    if (expected > file.len) {
        return xasprintf("invalid database: %s is truncated after %zu of %" PRIu64 " bytes", path,
                         file.len, expected);
    }
    return NULL;
}

int snapshot_file_open(snapshot_file_t *self, io_t *io, const char *path, char **error)
{
    *self = (snapshot_file_t){.io = io};
    int rc = io_open(io, path, 0, &self->file);
    if (rc == -ENOENT) {
        *error = xasprintf("stat %s: no such file or directory", path);
        return rc;
    }
    if (rc) {
        return io_error(error, rc, "open %s", path);
    }
    rc = io_lock(io, self->file);
    if (rc == -EWOULDBLOCK) {
        *error = xasprintf(
            "%s is in use: another process, such as a running etcd, has it open for writing", path);
        snapshot_file_close(self);
        return SNAPSHOT_FILE_LOCKED;
    }
    rc = rc ? rc : map(self);
    if (rc == -EINVAL) {
        *error = xasprintf("%s is not a regular file", path);
        snapshot_file_close(self);
        return rc;
    }
    if (rc) {
        snapshot_file_close(self);
        return io_error(error, rc, "read %s", path);
    }
    char *flaw = find_flaw(self->mapped, path);
    if (flaw) {
        *error = flaw;
        snapshot_file_close(self);
        return SNAPSHOT_FILE_REFUSED;
    }
    return 0;
}

void snapshot_file_close(snapshot_file_t *self)
{
    if (self->mapped.len) {
        io_unmap(self->io, self->mapped.data, self->mapped.len);
    }
    if (self->file) {
        (void)io_close(self->io, &self->file); /* nothing was written */
    }
    *self = (snapshot_file_t){0};
}

/* Prints "[159 129 …]", as Go prints a byte slice. */
static void print_bytes(buf_t *text, slice_t bytes)
{
    for (size_t i = 0; i < bytes.len; i++) {
        buf_printf(text, "%s%u", i ? " " : "[", bytes.data[i]);
    }
    buf_text(text, "]");
}

bool snapshot_file_has_partial_hash(const snapshot_file_t *self)
{
    uint64_t expected = bolt_expected_bytes(self->mapped);
    return expected > 0 && self->mapped.len > expected && self->mapped.len - expected < HASH_BYTES;
}

static const char *explain_missing_hash(const snapshot_file_t *self)
{
    if (bolt_expected_bytes(self->mapped) == 0) {
        return "the file is not a snapshot";
    }
    if (snapshot_file_has_partial_hash(self)) {
        return "the file is truncated inside its checksum";
    }
    return self->mapped.len % SECTOR_BYTES == 0
               ? "the file is a copy of member/snap/db, or is truncated just before its checksum"
               : "the file has an unexpected length: it is truncated, or data was appended to it";
}

/* Reads the file instead of using its mapping, which would cost a page fault for every few pages. Returns 0,
 * SNAPSHOT_FILE_REFUSED if libcrypto fails, or < 0. */
static int compute_hash(const snapshot_file_t *self, uint8_t hash[EVP_MAX_MD_SIZE])
{
    enum { PIECE_BYTES = 256 << 10 };
    uint8_t *piece = xmalloc(PIECE_BYTES);
    EVP_MD_CTX *digest = EVP_MD_CTX_new();
    int rc = digest && EVP_DigestInit_ex(digest, EVP_sha256(), NULL) ? 0 : SNAPSHOT_FILE_REFUSED;
    for (size_t at = 0; rc == 0 && at < self->content.len; at += PIECE_BYTES) {
        size_t rest = self->content.len - at;
        size_t len = 0;
        rc =
            io_read(self->io, self->file, piece, rest < PIECE_BYTES ? rest : PIECE_BYTES, at, &len);
        rc = rc || EVP_DigestUpdate(digest, piece, len) ? rc : SNAPSHOT_FILE_REFUSED;
    }
    rc = rc || EVP_DigestFinal_ex(digest, hash, NULL) ? rc : SNAPSHOT_FILE_REFUSED;
    EVP_MD_CTX_free(digest);
    free(piece);
    return rc;
}

int snapshot_file_check_hash(const snapshot_file_t *self, char **error)
{
    uint8_t hash[EVP_MAX_MD_SIZE];
    if (self->hash.len == 0) {
        *error = xasprintf("snapshot missing hash but --skip-hash-check=false: %s",
                           explain_missing_hash(self));
        return SNAPSHOT_FILE_REFUSED;
    }
    int rc = compute_hash(self, hash);
    if (rc < 0) {
        return io_error(error, rc, "cannot read the snapshot");
    }
    if (rc > 0) {
        *error = xstrdup("libcrypto cannot compute a SHA-256 checksum");
        return SNAPSHOT_FILE_REFUSED;
    }
    if (slice_equal(slice(hash, HASH_BYTES), self->hash)) {
        return 0;
    }
    buf_t text = {0};
    buf_text(&text, "expected sha256 ");
    print_bytes(&text, self->hash);
    buf_text(&text, ", got ");
    print_bytes(&text, slice(hash, HASH_BYTES));
    *error = buf_take_text(&text);
    return SNAPSHOT_FILE_REFUSED;
}

int snapshot_file_database(const snapshot_file_t *self, bolt_t *bolt, char **error)
{
    const char *why = NULL;
    if (bolt_open(bolt, self->content, &why)) {
        *error = xstrdup(why);
        return SNAPSHOT_FILE_REFUSED;
    }
    return 0;
}
