#include "net/tls/tls_files_shell.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>

#include "base/file_shell.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "net/pem/pem.h"
#include "net/tls/tls_certificate.h"

/* File timestamps have the resolution of a kernel tick, or of a second. A file that was modified this recently can
 * change again without getting a new timestamp. */
enum { STABLE_AFTER_S = 2 };

enum { CERTIFICATE, KEY, CA, REVOKED, FILES };
/* The files that are reloaded together. Each group extends from its entry up to the next entry. */
static const int groups[] = {CERTIFICATE, CA, REVOKED, FILES};
enum { GROUPS = 3 };
/* An issued certificate is valid for this long in both directions, which tolerates wrong clocks and stays below the 825
 * days that Apple's clients accept. */
enum { ISSUED_DAYS = 365, RENEW_AFTER_S = 30 * 24 * 3600 };

/* The metadata by which a change is detected. Zeroed if the file does not exist. */
typedef struct {
    uint64_t device, inode, size;
    int64_t written_s, written_ns, changed_s, changed_ns;
} file_stamp_t;

struct tls_files {
    char *paths[FILES]; /* NULL if not configured, or given in memory */
    char *names[FILES]; /* for messages: the flag and the path; NULL if not configured */
    /* Identifies a pipe or device, which is never read again. Zeroed for a regular file. */
    file_stamp_t pipes[FILES];
    pem_skipped_t skipped[FILES]; /* the damaged blocks in `bytes` */
    char *allowed_names, *allowed_cns, *cipher_suites;
    tls_cfg_t cfg;
    file_stamp_t stamps[FILES]; /* at the last read */
    bool is_stable;             /* no file was younger than STABLE_AFTER_S then */
    buf_t bytes[FILES];         /* the contents in use */
    char *last_error;           /* the error of the last reload, or NULL */
    tls_context_t *context;
    const tls_ca_t *issuer; /* NULL unless the certificate is issued in memory */
    char *hosts;
    int64_t issued_s;
};

/* Reads the metadata of all files. Returns true if none has changed in the last STABLE_AFTER_S seconds. */
static bool read_stamps(const tls_files_t *self, file_stamp_t stamps[FILES])
{
    int64_t youngest_s = 0;
    memset(stamps, 0, FILES * sizeof *stamps);
    for (int i = 0; i < FILES; i++) {
        struct stat info;
        if (!self->paths[i] || self->pipes[i].inode || stat(self->paths[i], &info) < 0) {
            continue;
        }
        stamps[i] = (file_stamp_t){.device = info.st_dev,
                                   .inode = info.st_ino,
                                   .size = (uint64_t)info.st_size,
                                   .written_s = info.st_mtim.tv_sec,
                                   .written_ns = info.st_mtim.tv_nsec,
                                   .changed_s = info.st_ctim.tv_sec,
                                   .changed_ns = info.st_ctim.tv_nsec};
        youngest_s = info.st_ctim.tv_sec > youngest_s ? info.st_ctim.tv_sec : youngest_s;
    }
    return youngest_s + STABLE_AFTER_S < time(NULL);
}

static char *open_error(const char *path, int code)
{
    char buffer[128];
    const char *reason = strerror_r(code, buffer, sizeof buffer);
    bool is_upper = *reason >= 'A' && *reason <= 'Z'; /* Go's errors start in lower case */
    return xasprintf("open %s: %c%s", path, is_upper ? *reason | 0x20 : *reason, reason + 1);
}

/* With FILE_ONLY_REGULAR, this never blocks, even if the path has become a FIFO. */
static char *read_file(const char *path, unsigned flags, buf_t *out)
{
    file_result_t result = file_read(path, LIMIT_TLS_FILE_BYTES, flags, out);
    if (result.failure == FILE_TOO_LARGE) {
        return xasprintf("%s is larger than %u bytes", path, LIMIT_TLS_FILE_BYTES);
    }
    if (result.failure == FILE_NOT_REGULAR) {
        return S_ISDIR(result.mode)
                   ? open_error(path, EISDIR)
                   : xasprintf("open %s: is a pipe or a device, not a regular file", path);
    }
    return result.failure ? open_error(path, result.error) : NULL;
}

/* Returns the bytes that `self`, which may be NULL, has read from this pipe, or NULL if it has not read it. */
static const buf_t *find_pipe(const tls_files_t *self, const file_stamp_t *pipe)
{
    for (int i = 0; self && i < FILES; i++) {
        if (self->pipes[i].inode == pipe->inode && self->pipes[i].device == pipe->device) {
            return &self->bytes[i];
        }
    }
    return NULL;
}

/* Reads a file for the first time. One pipe can serve several flags, as in `--cert /dev/stdin --key /dev/stdin`. */
static char *read_first(tls_files_t *self, int file, const tls_paths_t *paths)
{
    const char *path = self->paths[file];
    struct stat info;
    if (!paths->allows_pipes || stat(path, &info) < 0 || S_ISREG(info.st_mode) ||
        S_ISDIR(info.st_mode)) {
        return read_file(path, FILE_ONLY_REGULAR, &self->bytes[file]);
    }
    const file_stamp_t pipe = {.device = info.st_dev, .inode = info.st_ino};
    const buf_t *known = find_pipe(self, &pipe);
    known = known ? known : find_pipe(paths->earlier, &pipe);
    self->pipes[file] = pipe;
    if (known) {
        buf_append(&self->bytes[file], known->data, known->len);
        return NULL;
    }
    return read_file(path, 0, &self->bytes[file]);
}

/* ---- loading and reloading ---- */

/* An empty file gets non-NULL data, to distinguish it from a file that is not configured. */
static tls_file_t content(const tls_files_t *self, int file, pem_skipped_t skipped[FILES])
{
    const buf_t *bytes = &self->bytes[file];
    const uint8_t *data = bytes->len ? bytes->data : (const uint8_t *)"";
    return (tls_file_t){.bytes = self->names[file] ? slice(data, bytes->len) : (slice_t){0},
                        .path = self->names[file],
                        .skipped = &skipped[file]};
}

static void describe_damage(const tls_files_t *self, int file, const pem_skipped_t *skipped,
                            buf_t *out)
{
    char *text = pem_skipped_text(skipped);
    buf_printf(out, "%s%s: %s", out->len ? "; " : "", self->names[file], text);
    free(text);
}

/* A key that does not match often belongs to a certificate that is damaged, or is not first in its file. Takes the
 * error. */
static char *explain_mismatch(const tls_files_t *self, const pem_skipped_t *skipped, char *error)
{
    STACK_OF(X509) *chain = NULL;
    if (strstr(error, "does not match public key")) {
        free(pem_read_chain(buf_slice(&self->bytes[CERTIFICATE]), &chain, NULL));
    }
    bool needs_detail = chain && (sk_X509_num(chain) > 1 || skipped->count);
    pem_certificates_destroy(&chain);
    if (!needs_detail) {
        return error;
    }
    buf_t text = {0};
    buf_printf(&text, "%s of the first certificate in %s", error, self->names[CERTIFICATE]);
    if (skipped->count) {
        describe_damage(self, CERTIFICATE, skipped, &text);
    }
    free(error);
    return buf_take_text(&text);
}

/* Damage that was already there at startup must not block every later rotation. */
static char *find_new_damage(const tls_files_t *self, const pem_skipped_t skipped[FILES])
{
    buf_t text = {0};
    for (int i = 0; i < FILES; i++) {
        if (skipped[i].count && (skipped[i].count != self->skipped[i].count ||
                                 skipped[i].checksum != self->skipped[i].checksum)) {
            describe_damage(self, i, &skipped[i], &text);
        }
    }
    return text.len ? buf_take_text(&text) : NULL;
}

/* Makes a context from self->bytes and starts using it. Returns NULL, or an error that the caller frees. */
static char *apply(tls_files_t *self)
{
    char *error = NULL;
    pem_skipped_t skipped[FILES] = {{0}};
    tls_cfg_t cfg = self->cfg;
    cfg.certificate = content(self, CERTIFICATE, skipped);
    cfg.key = content(self, KEY, skipped);
    cfg.ca = content(self, CA, skipped);
    cfg.revoked = content(self, REVOKED, skipped);
    tls_context_t *context = tls_context_new(&cfg, &error);
    if (!context) {
        return explain_mismatch(self, &skipped[CERTIFICATE], error);
    }
    if (self->context && (error = find_new_damage(self, skipped))) {
        tls_context_unref(&context);
        return error;
    }
    tls_context_unref(&self->context);
    self->context = context;
    memcpy(self->skipped, skipped, sizeof skipped);
    return NULL;
}

char *tls_files_damage(const tls_files_t *self)
{
    buf_t text = {0};
    for (int i = 0; i < FILES; i++) {
        if (self->skipped[i].count) {
            describe_damage(self, i, &self->skipped[i], &text);
        }
    }
    return text.len ? buf_take_text(&text) : NULL;
}

static void exchange(tls_files_t *self, int first, int end, buf_t *fresh)
{
    for (int i = first; i < end; i++) {
        buf_t old = self->bytes[i];
        self->bytes[i] = fresh[i];
        fresh[i] = old;
    }
}

/* Reloads one group of files, and sets *changed_p if new contents have taken effect. On an error the old ones stay. */
static char *reload_group(tls_files_t *self, int first, int end, bool *changed_p)
{
    buf_t fresh[FILES] = {{0}};
    char *error = NULL;
    bool is_new = false;
    for (int i = first; i < end && !error; i++) {
        if (self->pipes[i].inode || !self->paths[i]) {
            buf_append(&fresh[i], self->bytes[i].data, self->bytes[i].len);
        } else {
            error = read_file(self->paths[i], FILE_ONLY_REGULAR, &fresh[i]);
        }
        is_new |= !slice_equal(buf_slice(&fresh[i]), buf_slice(&self->bytes[i]));
    }
    if (is_new && !error) {
        exchange(self, first, end, fresh);
        error = apply(self);
        *changed_p |= !error;
        if (error) {
            exchange(self, first, end, fresh);
        }
    }
    for (int i = first; i < end; i++) {
        buf_wipe(&fresh[i]);
    }
    return error;
}

static char *issue(tls_files_t *self)
{
    const tls_subject_t subject = {.common_name = TLS_MEMBER_HOST,
                                   .hosts = self->hosts,
                                   .days = ISSUED_DAYS,
                                   .backdate_days = ISSUED_DAYS};
    for (int i = CERTIFICATE; i <= KEY; i++) {
        buf_wipe(&self->bytes[i]);
        self->names[i] = self->names[i] ? self->names[i] : xstrdup("this member's certificate");
    }
    self->issued_s = time(NULL);
    tls_ca_sign(self->issuer, &subject, &self->bytes[CERTIFICATE], &self->bytes[KEY]);
    return apply(self);
}

bool tls_files_reload(tls_files_t *self, char **why_p)
{
    /* The clock may also have been set back. */
    if (self->issuer && llabs(time(NULL) - self->issued_s) > RENEW_AFTER_S) {
        *why_p = issue(self);
        return !*why_p;
    }
    file_stamp_t stamps[FILES];
    bool is_stable = read_stamps(self, stamps);
    bool has_changed = false;
    buf_t errors = {0};
    *why_p = NULL;
    if (self->is_stable && memcmp(stamps, self->stamps, sizeof stamps) == 0) {
        return false;
    }
    self->is_stable = is_stable;
    memcpy(self->stamps, stamps, sizeof stamps);
    for (int i = 0; i < GROUPS; i++) {
        char *error = reload_group(self, groups[i], groups[i + 1], &has_changed);
        if (error) {
            buf_printf(&errors, "%s%s", errors.len ? "; " : "", error);
        }
        free(error);
    }
    char *last_error = errors.len ? buf_take_text(&errors) : NULL;
    if (last_error && (!self->last_error || strcmp(last_error, self->last_error) != 0)) {
        *why_p = xstrdup(last_error);
    }
    free(self->last_error);
    self->last_error = last_error;
    return has_changed;
}

static void log_about(tls_log_fn_t log, void *context, bool is_warning, const char *text,
                      const char *of, const char *rest, const char *error)
{
    char *whole = xasprintf("%s%s%s", text, of, rest);
    log(context, is_warning, whole, LOG_FIELDS(log_if(error != NULL, log_text("error", error))));
    free(whole);
}

/* As in etcd, an expired certificate stays in use, because some clients do not verify it. */
tls_context_t *tls_files_reload_and_log(tls_files_t *self, bool is_first, const char *of,
                                        tls_log_fn_t log, void *context)
{
    char *why = NULL;
    bool has_changed = tls_files_reload(self, &why);
    if (has_changed) {
        log_about(log, context, false,
                  self->issuer ? "renewed this member's certificate"
                               : "reloaded the changed TLS files",
                  of, "", NULL);
    }
    if ((has_changed || is_first) && tls_context_is_expired(self->context, time(NULL))) {
        log_about(log, context, true, "this server's certificate", of,
                  " has expired: connections that verify it will fail", NULL);
    }
    if (why) {
        log_about(log, context, true, "cannot use a changed TLS file", of,
                  ": new connections keep using the previous file", why);
    }
    free(why);
    return self->context;
}

bool tls_files_read_validity(const char *path, int64_t *from_s, int64_t *until_s)
{
    buf_t bytes = {0};
    char *error = read_file(path, FILE_ONLY_REGULAR, &bytes);
    bool is_read = !error && pem_read_validity(buf_slice(&bytes), from_s, until_s);
    free(error);
    buf_wipe(&bytes); /* the key may be in the same file */
    return is_read;
}

bool tls_files_matches_host(const char *path, const char *host)
{
    buf_t bytes = {0};
    STACK_OF(X509) *chain = NULL;
    char *error = read_file(path, FILE_ONLY_REGULAR, &bytes);
    error = error ? error : pem_read_chain(buf_slice(&bytes), &chain, NULL);
    bool matches = !error && tls_certificate_matches_host(sk_X509_value(chain, 0), host);
    pem_certificates_destroy(&chain);
    free(error);
    buf_wipe(&bytes);
    return matches;
}

/* ---- lifecycle ---- */

static char *path_of(const char *path)
{
    return path && *path ? xstrdup(path) : NULL;
}

tls_files_t *tls_files_new(const tls_paths_t *paths, const tls_cfg_t *cfg, char **error_p)
{
    tls_files_t *self = xcalloc(1, sizeof *self);
    self->paths[CERTIFICATE] = path_of(paths->certificate);
    self->paths[KEY] = path_of(paths->key);
    self->paths[CA] = path_of(paths->ca);
    self->paths[REVOKED] = path_of(paths->revoked);
    self->allowed_names = path_of(cfg->allowed_names);
    self->allowed_cns = path_of(cfg->allowed_cns);
    self->cipher_suites = path_of(cfg->cipher_suites);
    self->issuer = paths->issuer;
    self->hosts = path_of(paths->hosts);
    self->cfg = *cfg;
    self->cfg.allowed_names = self->allowed_names;
    self->cfg.allowed_cns = self->allowed_cns;
    self->cfg.cipher_suites = self->cipher_suites;
    self->is_stable = read_stamps(self, self->stamps);
    *error_p = NULL;
    const char *const flags[FILES] = {paths->certificate_flag, paths->key_flag, paths->ca_flag,
                                      paths->revoked_flag};
    const tls_file_t given[FILES] = {cfg->certificate, cfg->key, cfg->ca, cfg->revoked};
    for (int i = 0; i < FILES && !*error_p; i++) {
        if (self->paths[i]) {
            self->names[i] =
                flags[i] ? xasprintf("--%s=%s", flags[i], self->paths[i]) : xstrdup(self->paths[i]);
            *error_p = read_first(self, i, paths);
        } else if (given[i].bytes.data) {
            self->names[i] = xstrdup(given[i].path ? given[i].path : "credentials");
            buf_append(&self->bytes[i], given[i].bytes.data, given[i].bytes.len);
        }
    }
    *error_p = *error_p ? *error_p : self->issuer ? issue(self) : apply(self);
    if (*error_p) {
        tls_files_destroy(&self);
    }
    return self;
}

void tls_files_destroy(tls_files_t **self_p)
{
    tls_files_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        for (int i = 0; i < FILES; i++) {
            free(self->paths[i]);
            free(self->names[i]);
            buf_wipe(&self->bytes[i]);
        }
        free(self->hosts);
        free(self->allowed_names);
        free(self->allowed_cns);
        free(self->cipher_suites);
        free(self->last_error);
        tls_context_unref(&self->context);
        free(self);
    }
}

tls_context_t *tls_files_context(const tls_files_t *self)
{
    return self->context;
}
