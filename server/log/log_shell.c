#include "server/log/log_shell.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/remedies.h"
#include "server/log/fatal_shell.h"
#include "server/log/log_output_shell.h"
#include "server/log/notify_shell.h"

/* The prefixes from which the journal reads a line's priority (sd-daemon(3)). */
static const char priorities[][LOG_PRIORITY_BYTES + 1] = {[LEVEL_DEBUG] = "<7>",
                                                          [LEVEL_INFO] = "<6>",
                                                          [LEVEL_WARN] = "<4>",
                                                          [LEVEL_ERROR] = "<3>",
                                                          [LEVEL_FATAL] = LOG_FATAL_PRIORITY};

#define SANDBOX_HINT                                                                               \
    "systemd may be protecting this directory. Create it for the service's user, run "             \
    "`systemctl edit quorald`, and add ReadWritePaths=DIRECTORY under [Service]"

struct log {
    log_level_t level;
    bool console;
    int files[LIMIT_LOG_OUTPUTS];
    log_output_t *outputs[LIMIT_LOG_OUTPUTS];
    size_t file_count;
    log_file_t *rotating; /* the output that is rotated, or NULL */
    _Atomic bool is_serving;
    _Atomic bool shows_missing_members; /* in the service manager's status */
};

static void warn(void *context, const char *text)
{
    log_write(context, LEVEL_WARN, LOG_HERE, text, NULL);
}

/* Opens one output. Returns NULL, or an error that the caller frees. */
static char *open_output(log_t *self, const log_options_t *options, const char *name, int *fd)
{
    if (strcmp(name, "stderr") == 0) {
        *fd = STDERR_FILENO;
        return NULL;
    }
    if (strcmp(name, "stdout") == 0) {
        *fd = STDOUT_FILENO;
        return NULL;
    }
    if (options->rotates) {
        char *error = log_file_open(name, &options->rotation, &self->rotating);
        *fd = error ? -1 : log_file_descriptor(self->rotating);
        return error;
    }
    *fd = open(name, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
    return *fd < 0 ? xasprintf("open %s: %s", name, strerror(errno)) : NULL;
}

static void describe_loss(void *context, uint64_t lines, buf_t *line)
{
    const log_t *self = context;
    buf_text(line, priorities[LEVEL_WARN]);
    log_line(line, self->console, LEVEL_WARN, clock_unix_us(), LOG_HERE,
             "dropped log lines because this output was blocked or failing",
             LOG_FIELDS(log_u64("lines", lines)));
}

static bool is_rotated(const log_t *self, int file)
{
    return self->rotating && file == log_file_descriptor(self->rotating);
}

static void add_file(log_t *self, int file)
{
    const log_output_cfg_t cfg = {.fd = file,
                                  .rotating = is_rotated(self, file) ? self->rotating : NULL,
                                  .describe_loss = describe_loss,
                                  .context = self};
    self->outputs[self->file_count] = log_output_new(&cfg);
    self->files[self->file_count++] = file;
}

log_t *log_open_default(void)
{
    log_t *self = xcalloc(1, sizeof *self);
    self->level = LEVEL_INFO;
    add_file(self, STDERR_FILENO);
    log_output_start(self->outputs[0]);
    return self;
}

char *log_open(const log_options_t *options, log_t **log_p)
{
    log_t *self = xcalloc(1, sizeof *self);
    self->level = options->level;
    self->console = options->console;
    for (size_t i = 0; i < options->output_count && i < LIMIT_LOG_OUTPUTS; i++) {
        int file = -1;
        char *error = open_output(self, options, options->outputs[i], &file);
        if (error) {
            log_close(&self);
            return error;
        }
        add_file(self, file);
    }
    fatal_use_log(self); /* first, so that the failure to create a thread is logged */
    for (size_t i = 0; i < self->file_count; i++) {
        log_output_start(self->outputs[i]);
    }
    if (self->rotating) {
        log_file_start(self->rotating, warn, self);
    }
    *log_p = self;
    return NULL;
}

/* Returns the errno with which open_output would fail for a file, or 0. A rotated log creates missing directories. */
static int predict_open(const char *name, bool rotates)
{
    struct stat info;
    if (stat(name, &info) == 0 && S_ISDIR(info.st_mode)) {
        return EISDIR;
    }
    char *copy = xstrdup(name);
    char *path = copy;
    int code = access(path, W_OK) == 0 ? 0 : errno;
    for (bool climbs = true; code == ENOENT && climbs; climbs = rotates && strlen(path) > 1) {
        path = dirname(path);
        code = access(path, W_OK) == 0 ? 0 : errno;
    }
    free(copy);
    return code;
}

char *log_check(const log_options_t *options)
{
    for (size_t i = 0; i < options->output_count; i++) {
        const char *name = options->outputs[i];
        bool is_stream = strcmp(name, "stderr") == 0 || strcmp(name, "stdout") == 0;
        int code = is_stream ? 0 : predict_open(name, options->rotates);
        if (code != 0) {
            return xasprintf("cannot open the log: open %s: %s", name, strerror(code));
        }
    }
    return NULL;
}

void log_close(log_t **self_p)
{
    log_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    fatal_use_log(NULL);
    if (!log_flush(self)) {
        return; /* a blocked thread still uses the log */
    }
    log_file_stop(self->rotating);
    if (!log_flush(self)) { /* the rotation thread may have logged a warning */
        return;
    }
    for (size_t i = 0; i < self->file_count; i++) {
        log_output_destroy(&self->outputs[i]);
        if (self->files[i] > STDERR_FILENO && !is_rotated(self, self->files[i])) {
            close(self->files[i]);
        }
    }
    log_file_close(&self->rotating);
    free(self);
}

bool log_flush(log_t *self)
{
    return log_outputs_flush(self->outputs, self->file_count);
}

void log_begun(log_t *self)
{
    atomic_store(&self->is_serving, true);
}

bool log_has_begun(const log_t *self)
{
    return atomic_load(&self->is_serving);
}

void log_leader_found(log_t *self)
{
    if (atomic_exchange(&self->shows_missing_members, false)) {
        notify_status(getenv("NOTIFY_SOCKET"), slice_str(""));
    }
}

/* Most other warnings of a member without a leader are only consequences, such as requests that time out. */
static bool claim_status(log_t *self, log_level_t level, const char *text)
{
    if (level < LEVEL_WARN || log_has_begun(self)) {
        return level == LEVEL_FATAL;
    }
    if (strcmp(text, FOUND_NO_LEADER) == 0) {
        atomic_store(&self->shows_missing_members, true);
        return true;
    }
    return level > LEVEL_WARN || !atomic_load(&self->shows_missing_members);
}

/* ProtectSystem=strict makes a healthy disk look read-only, whether it is for the data, the WAL, backups or the log. */
static bool may_be_due_to_sandbox(const char *text, const log_field_t *fields)
{
    if (!getenv("NOTIFY_SOCKET")) {
        return false;
    }
    buf_t words = {0};
    log_words(&words, text, fields);
    char *all = buf_take_text(&words);
    bool is_read_only = strstr(all, strerror(EROFS)) != NULL;
    free(all);
    return is_read_only;
}

static void notify_service_manager(log_t *self, log_level_t level, const char *text,
                                   const log_field_t *fields)
{
    const char *address = getenv("NOTIFY_SOCKET");
    if (address && claim_status(self, level, text)) {
        buf_t words = {0};
        log_words(&words, text, fields);
        notify_status(address, buf_slice(&words));
        buf_deinit(&words);
    }
}

bool log_is_on(const log_t *self, log_level_t level)
{
    return level >= self->level;
}

static void queue_line(log_t *self, log_level_t level, const char *caller, const char *text,
                       const log_field_t *fields, bool is_exit_reason)
{
    if (!log_is_on(self, level)) {
        return;
    }
    buf_t hinted = {0};
    if (level >= LEVEL_WARN && may_be_due_to_sandbox(text, fields)) {
        log_fields_append(&hinted, fields);
        log_fields_append(&hinted, LOG_FIELDS(log_text("hint", SANDBOX_HINT)));
    }
    fields = hinted.len > 0 ? LOG_FIELDS(log_json(NULL, buf_slice(&hinted))) : fields;
    buf_t line = {0};
    buf_text(&line, priorities[level]);
    log_line(&line, self->console, level, clock_unix_us(), caller, text, fields);
    for (size_t i = 0; i < self->file_count; i++) {
        log_output_put(self->outputs[i], buf_slice(&line), is_exit_reason);
    }
    buf_deinit(&line);
    notify_service_manager(self, level, text, fields);
    buf_deinit(&hinted);
}

void log_write(log_t *self, log_level_t level, const char *caller, const char *text,
               const log_field_t *fields)
{
    queue_line(self, level, caller, text, fields, level == LEVEL_FATAL);
    if (level == LEVEL_FATAL) {
        log_flush(self);
    }
}

void log_exit_reason(log_t *self, const char *caller, const char *text, const log_field_t *fields)
{
    queue_line(self, LEVEL_INFO, caller, text, fields, true);
}

bool log_is_console(const log_t *self)
{
    return self->console;
}

void log_write_bytes(log_t *self, const char *line, size_t len)
{
    for (size_t i = 0; i < self->file_count; i++) {
        log_output_put_last(self->outputs[i], slice(line, len));
    }
    log_flush(self);
}

uint64_t log_lost(const log_t *self)
{
    uint64_t lost = 0;
    for (size_t i = 0; i < self->file_count; i++) {
        lost += log_output_lost(self->outputs[i]);
    }
    return lost;
}
