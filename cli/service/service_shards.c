#include "cli/service/service_shards.h"

#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/xalloc.h"
#include "cli/service/service.h"
#include "base/time/time_units.h"

enum {
    SHARDS_MAX = 10000,
    DONE_MS = 50, /* poll interval for the .done file */
    /* Only this much of its end is read, which is enough for all shards. */
    DONE_BYTES_MAX = 1 << 19,
};

typedef struct {
    int64_t token; /* 0 if the program does not own the shard */
    bool is_ending;
} shard_t;

struct service_shards {
    cli_t *cli;
    uint32_t count;
    uint32_t release_ms;
    int signal; /* 0 means no signal */
    char *directory;
    char *path;
    bool needs_signal; /* the files have changed since the last signal */
    bool is_broken;    /* writing the files failed, which has been reported */
    struct stat done;  /* state of the .done file when it was last read */
    quoral_shards_t *shards;
    pthread_mutex_t lock; /* protects the fields below */
    shard_t *items;
    bool is_changed; /* `items` has changed since the files were written */
};

/* ---- files ---- */

static char *path_of(const service_shards_t *self, const char *suffix)
{
    return xasprintf("%s%s", self->path, suffix);
}

/* Replaces a file atomically, because the program may read it at any time. */
static bool write_file(const service_shards_t *self, const char *suffix, const buf_t *text)
{
    char *path = path_of(self, suffix);
    char *fresh = path_of(self, ".fresh");
    FILE *file = fopen(fresh, "we");
    bool is_written = file && fwrite(text->data, 1, text->len, file) == text->len;
    is_written = file && fclose(file) == 0 && is_written && rename(fresh, path) == 0;
    free(fresh);
    free(path);
    return is_written;
}

static void remove_file(const service_shards_t *self, const char *suffix)
{
    char *path = path_of(self, suffix);
    (void)unlink(path);
    free(path);
}

static bool make_files(service_shards_t *self)
{
    const char *root = getenv("TMPDIR");
    self->directory = xasprintf("%s/quoral-shards-XXXXXX", root && root[0] ? root : "/tmp");
    if (!mkdtemp(self->directory)) {
        return false;
    }
    self->path = xasprintf("%s/shards", self->directory);
    buf_t none = {0};
    return write_file(self, "", &none) && write_file(self, ".release", &none) &&
           write_file(self, ".done", &none) && setenv("QUORAL_SHARDS", self->path, 1) == 0;
}

/* ---- flags ---- */

const flag_def_t service_shards_flags[] = {
    {"shards", 0, FLAG_INT, "0",
     "number of shards to divide among the service's instances; 0 disables sharding"},
    {"shards-signal", 0, FLAG_STRING, "URG",
     "signal sent to the program when its shards change, or none; URG is harmless to a program "
     "that does not handle it"},
    {"shards-release", 0, FLAG_DURATION, "10s",
     "how long the program may keep working on a shard that is being reassigned"},
    {0},
};

/* Parses "HUP" or "SIGHUP". Returns 0 for an unknown signal, or one that cannot be caught. */
static int signal_of(const char *text)
{
    const char *name = strncmp(text, "SIG", 3) == 0 ? text + 3 : text;
    for (int number = 1; number < NSIG; number++) {
        const char *known = sigabbrev_np(number);
        if (known && strcmp(name, known) == 0) {
            return number == SIGKILL || number == SIGSTOP ? 0 : number;
        }
    }
    return 0;
}

static int check_flags(cli_t *cli, int64_t count, int64_t release_ms)
{
    const char *signal_name = flags_string(&cli->flags, "shards-signal");
    if (count < 0 || count > SHARDS_MAX) {
        return cli_fail(cli, EXIT_BAD_ARGS, "--shards must be between 1 and %d, not %" PRId64,
                        SHARDS_MAX, count);
    }
    if (release_ms < 1 || release_ms > INT32_MAX) {
        return cli_fail(cli, EXIT_BAD_ARGS, "--shards-release must be between 1ms and 24 days");
    }
    if (strcmp(signal_name, "none") != 0 && !signal_of(signal_name)) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "--shards-signal must be a signal that a program can catch, such as HUP or "
                        "USR1, or none");
    }
    return EXIT_DONE;
}

int service_shards_new(cli_t *cli, service_shards_t **self_p)
{
    if (strcmp(cli->command, "run") != 0) {
        return EXIT_DONE; /* `service register` has no program */
    }
    int64_t count = flags_int(&cli->flags, "shards");
    int64_t release_ms = flags_duration_ns(&cli->flags, "shards-release") / NS_PER_MS;
    int code = check_flags(cli, count, release_ms);
    if (code != EXIT_DONE || count == 0) {
        return code;
    }
    service_shards_t *self = xcalloc(1, sizeof *self);
    self->cli = cli;
    self->count = (uint32_t)count;
    self->release_ms = (uint32_t)release_ms;
    self->signal = signal_of(flags_string(&cli->flags, "shards-signal"));
    self->items = xcalloc(self->count, sizeof *self->items);
    pthread_mutex_init(&self->lock, NULL);
    *self_p = self;
    return make_files(self) ? EXIT_DONE
                            : cli_fail(cli, EXIT_ERROR, "cannot create %s: %s", self->directory,
                                       strerror(errno));
}

/* ---- libquoral callbacks ---- */

static void on_shard(void *arg, quoral_shards_t *shards, quoral_shard_event_t event, uint32_t shard,
                     int64_t token)
{
    (void)shards;
    service_shards_t *self = arg;
    pthread_mutex_lock(&self->lock);
    self->items[shard] = (shard_t){.token = event == QUORAL_SHARD_LOST ? 0 : token,
                                   .is_ending = event == QUORAL_SHARD_RELEASE};
    bool is_first = !self->is_changed;
    self->is_changed = true;
    pthread_mutex_unlock(&self->lock);
    if (is_first) {
        kill(getpid(), SIGCHLD); /* wake the main loop */
    }
}

static void on_error(void *arg, quoral_shards_t *shards, const char *text)
{
    (void)shards;
    const service_shards_t *self = arg;
    fprintf(self->cli->err, "%s\n", text);
}

int service_shards_join(service_shards_t *self, quoral_service_t *service)
{
    quoral_shards_options_t options = {.size = sizeof options,
                                       .count = self->count,
                                       .release_ms = self->release_ms,
                                       .on_shard = on_shard,
                                       .on_error = on_error,
                                       .arg = self};
    self->shards = quoral_shards_new(service, &options);
    return self->shards ? EXIT_DONE : cli_fail(self->cli, EXIT_ERROR, "%s", quoral_error());
}

/* ---- the program ---- */

/* Returns whether the program catches or blocks the signal. Before that, the signal would be lost or would kill it. A
 * program that uses sigwait blocks the signal. But shells and libc briefly block all signals when they spawn a process,
 * so a mask that includes SIGSEGV is ignored, except for SIGURG, which is harmless. */
static bool handles_signal(pid_t program, int number)
{
    char path[32];
    char line[128];
    snprintf(path, sizeof path, "/proc/%d/status", (int)program);
    FILE *file = fopen(path, "re");
    uint64_t handled = 0;
    while (file && fgets(line, sizeof line, file)) {
        uint64_t mask = 0;
        if (sscanf(line, "SigCgt: %" SCNx64, &mask) == 1 ||
            (sscanf(line, "SigBlk: %" SCNx64, &mask) == 1 &&
             (number == SIGURG || !(mask >> (SIGSEGV - 1) & 1)))) {
            handled |= mask;
        }
    }
    if (file) {
        fclose(file);
    }
    return handled >> (number - 1) & 1;
}

/* Writes the list of owned shards before the list to release. A program that reads them in the opposite order never
 * works on a shard that it has released. */
static void write_changes(service_shards_t *self)
{
    buf_t lists[2] = {{0}, {0}};
    size_t counts[2] = {0, 0};
    pthread_mutex_lock(&self->lock);
    bool is_changed = self->is_changed;
    self->is_changed = false;
    for (uint32_t i = 0; is_changed && i < self->count; i++) {
        const shard_t *shard = &self->items[i];
        if (shard->token) {
            buf_printf(&lists[shard->is_ending], "%" PRIu32 " %" PRId64 "\n", i, shard->token);
            counts[shard->is_ending]++;
        }
    }
    pthread_mutex_unlock(&self->lock);
    if (is_changed) {
        bool is_written =
            write_file(self, "", &lists[0]) && write_file(self, ".release", &lists[1]);
        if (is_written) {
            fprintf(self->cli->err, "shards: %zu, to be released: %zu\n", counts[0], counts[1]);
        } else if (!self->is_broken) {
            fprintf(self->cli->err, "cannot write %s: %s\n", self->path, strerror(errno));
        }
        self->is_broken = !is_written;
        self->needs_signal = self->needs_signal || is_written;
        pthread_mutex_lock(&self->lock);
        self->is_changed = self->is_changed || !is_written;
        pthread_mutex_unlock(&self->lock);
    }
    buf_deinit(&lists[0]);
    buf_deinit(&lists[1]);
}

static void release(service_shards_t *self, uint32_t shard, int64_t token)
{
    pthread_mutex_lock(&self->lock);
    bool is_so = shard < self->count && self->items[shard].token == token && token &&
                 self->items[shard].is_ending;
    if (is_so) {
        self->items[shard] = (shard_t){0};
        self->is_changed = true;
    }
    pthread_mutex_unlock(&self->lock);
    if (is_so) {
        quoral_shards_release(self->shards, shard, token);
    }
}

/* Reads the .done file if it has changed. The program may append to it or rewrite it. */
static void read_done(service_shards_t *self)
{
    char *path = path_of(self, ".done");
    FILE *file = fopen(path, "re");
    free(path);
    struct stat now;
    if (file && fstat(fileno(file), &now) == 0 &&
        (now.st_size != self->done.st_size || now.st_ino != self->done.st_ino ||
         now.st_mtim.tv_nsec != self->done.st_mtim.tv_nsec ||
         now.st_mtim.tv_sec != self->done.st_mtim.tv_sec)) {
        char line[64];
        bool is_cut = now.st_size > DONE_BYTES_MAX;
        (void)fseek(file, is_cut ? -DONE_BYTES_MAX : 0, is_cut ? SEEK_END : SEEK_SET);
        while (fgets(line, sizeof line, file)) {
            uint32_t shard = 0;
            int64_t token = 0;
            if (strchr(line, '\n') && sscanf(line, "%" SCNu32 " %" SCNd64, &shard, &token) == 2) {
                release(self, shard, token);
            }
        }
        self->done = now;
    }
    if (file) {
        fclose(file);
    }
}

static size_t count_ending(service_shards_t *self, bool all)
{
    size_t n = 0;
    pthread_mutex_lock(&self->lock);
    for (uint32_t i = 0; i < self->count; i++) {
        n += self->items[i].token && (all || self->items[i].is_ending);
    }
    pthread_mutex_unlock(&self->lock);
    return n;
}

int service_shards_turn(service_shards_t *self, pid_t program)
{
    if (count_ending(self, false) > 0) {
        read_done(self);
    }
    write_changes(self);
    if (self->needs_signal && program > 0 && self->signal &&
        handles_signal(program, self->signal)) {
        self->needs_signal = false;
        return self->signal;
    }
    return 0;
}

int64_t service_shards_wait_ms(service_shards_t *self, int64_t otherwise_ms)
{
    bool is_waiting = (self->needs_signal && self->signal) || count_ending(self, false) > 0;
    return is_waiting && otherwise_ms > DONE_MS ? DONE_MS : otherwise_ms;
}

bool service_shards_are_gone(service_shards_t *self)
{
    return count_ending(self, true) == 0;
}

void service_shards_destroy(service_shards_t **self_p)
{
    service_shards_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    quoral_shards_destroy(&self->shards);
    if (self->path) {
        static const char *const suffixes[] = {"", ".release", ".done", ".fresh"};
        for (size_t i = 0; i < sizeof suffixes / sizeof *suffixes; i++) {
            remove_file(self, suffixes[i]);
        }
        (void)rmdir(self->directory);
    }
    pthread_mutex_destroy(&self->lock);
    free(self->directory);
    free(self->path);
    free(self->items);
    free(self);
}
