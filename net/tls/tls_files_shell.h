/* tls_files: builds a tls_context_t from files, and rebuilds it when they change. Uses files and the wall clock;
 * single-threaded. */
#pragma once

#include "base/text/log_field.h"
#include "net/tls/tls_context.h"
#include "net/tls/tls_issue.h"

typedef struct tls_files tls_files_t;

/* A path that is NULL or "" is not configured. */
typedef struct {
    const char *certificate, *key, *ca, *revoked;
    const char *certificate_flag, *key_flag, *ca_flag,
        *revoked_flag; /* for messages; may be NULL */
    /* Whether a path may be a pipe or a device. It is read once, to its end, however long that takes. */
    bool allows_pipes;
    const tls_files_t *earlier; /* may already have read one of these pipes; may be NULL */
    /* If set, this CA issues the certificate and key for `hosts` in memory, and reloading renews them. It must outlive
     * the result. */
    const tls_ca_t *issuer;
    const char *hosts;
} tls_paths_t;

/* Copies `cfg`, and replaces its content of each file that has a path. On failure, returns NULL and
 * sets *error_p, which the caller frees: "open /x/server.crt: no such file or directory". */
tls_files_t *tls_files_new(const tls_paths_t *paths, const tls_cfg_t *cfg, char **error_p)
    __attribute__((warn_unused_result));
void tls_files_destroy(tls_files_t **self_p); /* nulls the pointer; accepts NULL */

/* Describes the damaged PEM blocks that were skipped in the files in use, or returns NULL; the caller frees it. */
char *tls_files_damage(const tls_files_t *self);

/* Checks the files for changes, which takes a few microseconds, and returns true if new contents have taken effect. The
 * certificate and the key are replaced together, the other files separately. An unusable file does not replace the
 * previous one, and neither does a file with new damaged blocks, because it may be only partly written. *why_p is set
 * to the error, which the caller frees, or to NULL if there is none or it is the same as last time. */
bool tls_files_reload(tls_files_t *self, char **why_p);
/* Writes a log line. `fields` may be NULL. */
typedef void (*tls_log_fn_t)(void *context, bool is_warning, const char *text,
                             const log_field_t *fields);
/* Calls tls_files_reload before a handshake, and logs reloads, errors and an expired certificate. `of` is inserted into
 * the messages: "" or " for peers". Set `is_first` on the first call. Returns tls_files_context. */
tls_context_t *tls_files_reload_and_log(tls_files_t *self, bool is_first, const char *of,
                                        tls_log_fn_t log, void *context);
/* Applies pem_read_validity to a file. Returns false if it cannot be read. */
bool tls_files_read_validity(const char *path, int64_t *from_s, int64_t *until_s);
/* Returns whether the first certificate in a file is valid for the host, and false if the file cannot be read. */
bool tls_files_matches_host(const char *path, const char *host);
/* Returns the current context, which is borrowed until the next reload. */
tls_context_t *tls_files_context(const tls_files_t *self);
