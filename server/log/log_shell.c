#include "server/log/log_shell.h"

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "server/log/fatal_shell.h"
#include "server/log/log_file_shell.h"
#include "server/log/notify_shell.h"

enum { PRIORITY_BYTES = 3 };

/* The prefixes from which the journal reads a line's priority (sd-daemon(3)). */
static const char priorities[][PRIORITY_BYTES + 1] = {[LEVEL_DEBUG] = "<7>",
                                                      [LEVEL_INFO] = "<6>",
                                                      [LEVEL_WARN] = "<4>",
                                                      [LEVEL_ERROR] = "<3>",
                                                      [LEVEL_FATAL] = "<2>"};

struct log {
    log_level_t level;
    bool console;
    int files[LIMIT_LOG_OUTPUTS];
    bool are_journal[LIMIT_LOG_OUTPUTS];
    size_t file_count;
    log_file_t *rotating; /* the output that is rotated, or NULL */
    _Atomic uint64_t lost;
    _Atomic bool is_serving;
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

/* $JOURNAL_STREAM holds the device and inode of the stream that the journal reads (systemd.exec(5)). */
static bool is_journal(int file)
{
    const char *stream = getenv("JOURNAL_STREAM");
    struct stat info;
    if (!stream || fstat(file, &info) != 0) {
        return false;
    }
    char *own = xasprintf("%ju:%ju", (uintmax_t)info.st_dev, (uintmax_t)info.st_ino);
    bool is_same = strcmp(own, stream) == 0;
    free(own);
    return is_same;
}

static void add_file(log_t *self, int file)
{
    self->are_journal[self->file_count] = is_journal(file);
    self->files[self->file_count++] = file;
}

log_t *log_open_default(void)
{
    log_t *self = xcalloc(1, sizeof *self);
    self->level = LEVEL_INFO;
    add_file(self, STDERR_FILENO);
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
    fatal_use_log(self);
    if (self->rotating) {
        log_file_start(self->rotating, warn, self);
    }
    *log_p = self;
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
    log_file_t *file = self->rotating; /* closed first, since its thread may still log */
    int rotating = file ? log_file_descriptor(file) : -1;
    log_file_close(&file);
    for (size_t i = 0; i < self->file_count; i++) {
        if (self->files[i] > STDERR_FILENO && self->files[i] != rotating) {
            close(self->files[i]);
        }
    }
    free(self);
}

void log_begun(log_t *self)
{
    atomic_store(&self->is_serving, true);
}

static void notify_service_manager(const log_t *self, log_level_t level, const char *text,
                                   const log_field_t *fields)
{
    const char *address = getenv("NOTIFY_SOCKET");
    if (address &&
        (level == LEVEL_FATAL || (level >= LEVEL_WARN && !atomic_load(&self->is_serving)))) {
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

static void write_all(log_t *self, int file, const uint8_t *data, size_t len)
{
    size_t whole = len;
    while (len > 0) {
        ssize_t done = write(file, data, len);
        if (done < 0 && errno == EINTR) {
            continue;
        }
        if (done <= 0) {
            atomic_fetch_add(&self->lost, 1);
            return;
        }
        data += done;
        len -= (size_t)done;
    }
    if (self->rotating && file == log_file_descriptor(self->rotating)) {
        log_file_written(self->rotating, whole);
    }
}

void log_write(log_t *self, log_level_t level, const char *caller, const char *text,
               const log_field_t *fields)
{
    if (!log_is_on(self, level)) {
        return;
    }
    buf_t line = {0};
    buf_text(&line, priorities[level]);
    log_line(&line, self->console, level, clock_unix_us(), caller, text, fields);
    for (size_t i = 0; i < self->file_count; i++) {
        size_t skipped = self->are_journal[i] ? 0 : PRIORITY_BYTES;
        write_all(self, self->files[i], line.data + skipped, line.len - skipped);
    }
    buf_deinit(&line);
    notify_service_manager(self, level, text, fields);
}

bool log_is_console(const log_t *self)
{
    return self->console;
}

void log_write_bytes(log_t *self, const char *line, size_t len)
{
    for (size_t i = 0; i < self->file_count; i++) {
        if (self->are_journal[i]) {
            write_all(self, self->files[i], (const uint8_t *)priorities[LEVEL_FATAL],
                      PRIORITY_BYTES);
        }
        write_all(self, self->files[i], (const uint8_t *)line, len);
    }
}

uint64_t log_lost(const log_t *self)
{
    return atomic_load(&self->lost);
}
