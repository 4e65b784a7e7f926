/* pki_files: the file operations of `quoralutl certificates`. Functions return NULL, or an error that the caller
 * frees. */
#pragma once

#include <sys/types.h>

#include "base/buf.h"

enum {
    PKI_MODE_OWNER = 0600,
    PKI_MODE_GROUP = 0640, /* the group of /etc/quoral is the server's */
    PKI_MODE_PUBLIC = 0644,
};

char *pki_read(const char *path, size_t bytes_max, buf_t *content);
/* Replaces the file atomically. `mode` applies only if the file is new. */
char *pki_write(const char *dir, const char *name, mode_t mode, slice_t content);
char *pki_make_dir(const char *path);
/* Overwrites the buffer before freeing it. */
void pki_wipe(buf_t *secret);
/* Generates a CURVE key pair in Z85. The caller frees both texts, even after an error. */
char *pki_curve_keypair(char **public_p, char **secret_p);
