/* pki_files: the files and keys of `quoralutl certificates`, `quoralutl init` and `quoralctl credentials`. Functions
 * return NULL, or an error that the caller frees. */
#pragma once

#include <sys/types.h>

#include "net/zmtp/curve_certificate.h"

enum {
    PKI_MODE_OWNER = 0600,
    PKI_MODE_GROUP = 0640, /* the group of /etc/quoral is the server's */
    PKI_MODE_PUBLIC = 0644,
};

char *pki_read(const char *path, size_t bytes_max, buf_t *content);
/* Replaces the file atomically. `mode` applies only if the file is new. */
char *pki_write(const char *dir, const char *name, mode_t mode, slice_t content);
/* Like pki_write. The file includes the secret key unless `mode` is PKI_MODE_PUBLIC. */
char *pki_write_curve(const char *dir, const char *name, mode_t mode,
                      const curve_certificate_t *pair);
/* Validates a client's name, which is also used as the name of a file or directory. */
char *pki_check_client_name(const char *name);
/* Returns false only if the file is certainly absent. */
bool pki_exists(const char *dir, const char *name);
char *pki_make_dir(const char *path);
/* Generates a CURVE key pair in Z85. The caller frees both texts, even after an error. */
char *pki_curve_keypair(char **public_p, char **secret_p);
/* Like pki_curve_keypair, but sets the keys of `pair`. */
char *pki_generate_curve(curve_certificate_t *pair);
