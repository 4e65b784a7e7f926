/* save: writes a stream of SnapshotResponses to a file, and verifies its checksum on the way. One owner. */
#pragma once

#include <openssl/evp.h>

#include "base/buf.h"

enum { SAVE_HASH_BYTES = 32 };

typedef struct {
    int fd;
    bool is_own_file;      /* not the standard output, whose offset is unknown */
    uint64_t written_back; /* writeback has been started up to this offset */
    char *error;           /* the first error, or NULL */
    char *version;
    uint64_t bytes;     /* hashed and written */
    buf_t pending;      /* received after those */
    EVP_MD_CTX *digest; /* covers everything but the trailing hash */
    uint8_t last[SAVE_HASH_BYTES];
    size_t last_len;
    int rc; /* the negative errno that `reason` describes, or 0 */
    char reason[128];
} save_t;

/* Set `fd` and `is_own_file` first, and zero the rest. */
void save_begin(save_t *self);
/* A streams_receive_t, whose `arg` is the save_t. */
bool save_message(void *arg, const uint8_t *message, size_t size);
/* Writes the rest, and verifies it. The caller closes `fd`, and frees `error` and `version`. */
void save_end(save_t *self);
/* Records errno in `rc`, and returns its text in Go's style, starting in lower case. */
const char *save_reason(save_t *self);
