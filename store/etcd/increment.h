/* increment: reads and writes the increment files of messages/backup.proto, one block at a time. Pure apart from the
 * file that it writes. Functions that return `char *` return NULL, or an error that the caller frees. */
#pragma once

#include <openssl/evp.h>

#include "store/etcd/description.h"
#include "store/io/io.h"

enum { BACKUP_HASH_BYTES = 32 };

typedef struct {
    slice_t key, value, note;
} backup_row_t;
/* The row is valid only during the call. An error ends the iteration. */
typedef char *backup_row_fn(void *context, const backup_row_t *row);

typedef struct {
    description_t description;
    slice_t predecessor, hash; /* they point into the file */
} increment_t;

/* Verifies the checksum and reads the header. Returns NULL, or a static text such as "is damaged". */
const char *increment_parse(slice_t file, increment_t *out);
/* Calls `take` for each row of PB_INCREMENT_STATE or PB_INCREMENT_CHANGES, in a file that increment_parse accepts. */
char *increment_rows(slice_t file, uint32_t field, backup_row_fn *take, void *context);

typedef struct {
    io_t *io;
    io_file_t *file;
    int rc; /* the first error */
    uint64_t written;
    EVP_MD_CTX *digest;
    uint32_t field; /* of `rows` */
    buf_t rows, block, out;
} increment_writer_t;

/* Only increment_end reports errors, and it must always be called. */
void increment_begin(increment_writer_t *self, io_t *io, const char *path,
                     const description_t *description, slice_t predecessor);
void increment_add(increment_writer_t *self, uint32_t field, const backup_row_t *row);
/* Syncs and closes the file. Returns 0 or a negative errno. */
int increment_end(increment_writer_t *self, uint8_t hash[BACKUP_HASH_BYTES])
    __attribute__((warn_unused_result));
