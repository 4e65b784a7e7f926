#include "cli/commands/performance/load.h"

#include <errno.h>
#include <math.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/time/clock_shell.h"
#include "base/prng.h"
#include "base/xalloc.h"
#include "cli/streams.h"
#include "base/time/time_units.h"

enum {
    WRITE_TIMEOUT_MS = 30000, /* ends the load if the servers disappear */
    PROGRESS_MS = 1000
};

typedef struct load load_t;

typedef struct {
    load_t *load;
    uint64_t since_us; /* start of its current write; 0 if idle */
} load_writer_t;

struct load {
    const load_cfg_t *cfg;
    load_result_t *result;
    load_writer_t *writers;
    grpc_client_t **clients; /* one for each writer */
    size_t busy;
    int64_t waiting; /* writes that are due but have no free writer */
    int64_t begun;
    uint64_t begin_us;
    uint64_t next_ns; /* when the next write is due */
    uint64_t shown_us;
    double sum_s, squares;
    bool is_ending;
    prng_t prng;
    char *key;
    size_t prefix_size;
    uint8_t *value;
};

/* ---- results ---- */

static void count_error(load_result_t *self, const grpc_status_t *status)
{
    char *text = cli_status_text(status);
    for (size_t i = 0; i < self->error_count; i++) {
        if (strcmp(self->errors[i].text, text) == 0) {
            self->errors[i].count++;
            free(text);
            return;
        }
    }
    self->errors =
        xgrow(self->errors, &self->error_capacity, self->error_count + 1, sizeof *self->errors);
    self->errors[self->error_count++] = (load_error_t){text, 1};
}

void load_result_deinit(load_result_t *self)
{
    for (size_t i = 0; i < self->error_count; i++) {
        free(self->errors[i].text);
    }
    free(self->errors);
    *self = (load_result_t){0};
}

static void on_written(void *arg, const grpc_status_t *status)
{
    load_writer_t *writer = arg;
    load_t *load = writer->load;
    load_result_t *result = load->result;
    double took_s = (double)(clock_monotonic_us() - writer->since_us) / US_PER_S;
    writer->since_us = 0;
    load->busy--;
    if (status->code != GRPC_OK) {
        count_error(result, status);
        return;
    }
    result->done++;
    load->sum_s += took_s;
    load->squares += took_s * took_s;
    result->slowest_s = took_s > result->slowest_s ? took_s : result->slowest_s;
}

static void sum_up(load_t *self)
{
    load_result_t *result = self->result;
    result->seconds = (double)(clock_monotonic_us() - self->begin_us) / US_PER_S;
    if (result->done > 0) {
        double mean = self->sum_s / (double)result->done;
        double variance = self->squares / (double)result->done - mean * mean;
        result->deviation_s = variance > 0 ? sqrt(variance) : 0;
    }
}

/* ---- writes ---- */

static void write_one(load_t *self, load_writer_t *writer, grpc_client_t *client)
{
    const load_cfg_t *cfg = self->cfg;
    uint8_t *number = (uint8_t *)self->key + self->prefix_size;
    uint64_t random = prng_next(&self->prng) >> 1;
    /* A random varint and zero padding, like etcdctl's keys. */
    for (; random >= 0x80; random >>= 7) {
        *number++ = (uint8_t)(random | 0x80);
    }
    *number = (uint8_t)random;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = (ProtobufCBinaryData){self->prefix_size + cfg->key_size, (uint8_t *)self->key};
    put.value = (ProtobufCBinaryData){cfg->value_size, self->value};
    writer->since_us = clock_monotonic_us();
    streams_start(client, &put.base,
                  (grpc_stream_cfg_t){.path = "/etcdserverpb.KV/Put",
                                      .timeout_ms = WRITE_TIMEOUT_MS,
                                      .on_done = on_written,
                                      .arg = writer});
    self->busy++;
    self->begun++;
    self->waiting--;
}

/* Queues the writes that are due, at most one per client. The excess is dropped, so that no burst follows a stall. */
static void add_due(load_t *self, uint64_t now_us)
{
    const load_cfg_t *cfg = self->cfg;
    int64_t capacity = (int64_t)cfg->clients;
    if (cfg->rate == 0) {
        self->waiting = capacity;
        return;
    }
    uint64_t now_ns = now_us * NS_PER_US;
    while (self->next_ns <= now_ns && self->waiting < capacity) {
        self->waiting++;
        self->next_ns += (uint64_t)(NS_PER_S / cfg->rate);
    }
    if (self->next_ns < now_ns) {
        self->next_ns = now_ns;
    }
}

static void write_due(load_t *self)
{
    const load_cfg_t *cfg = self->cfg;
    for (size_t i = 0; i < cfg->clients && self->waiting > 0; i++) {
        if (self->writers[i].since_us == 0 && (cfg->count == 0 || self->begun < cfg->count)) {
            write_one(self, &self->writers[i], self->clients[i]);
        }
    }
}

/* ---- the loop ---- */

static int64_t wait_ms(const load_t *self, uint64_t now_us)
{
    if (self->is_ending || self->cfg->rate == 0) {
        return PROGRESS_MS;
    }
    uint64_t next_us = self->next_ns / NS_PER_US;
    /* Round up, because busy-waiting would take CPU time from servers on this machine. */
    return next_us > now_us ? (int64_t)((next_us - now_us + US_PER_MS - 1) / US_PER_MS) : 0;
}

static void turn(load_t *self, uint64_t now_us)
{
    struct pollfd signals = {.fd = self->cfg->signals, .events = POLLIN};
    streams_poll(self->clients, self->cfg->clients, &signals, 1, wait_ms(self, now_us));
    self->is_ending = self->is_ending || signals.revents != 0;
}

static void show_progress(load_t *self, uint64_t now_us)
{
    const load_cfg_t *cfg = self->cfg;
    if (now_us - self->shown_us < (uint64_t)PROGRESS_MS * US_PER_MS ||
        !isatty(fileno(cfg->cli->err))) {
        return;
    }
    self->shown_us = now_us;
    if (cfg->count > 0) {
        fprintf(cfg->cli->err, "\r%lld / %lld", (long long)self->begun, (long long)cfg->count);
    } else {
        fprintf(cfg->cli->err, "\r%lld / %lld s", (long long)((now_us - self->begin_us) / US_PER_S),
                (long long)(cfg->duration_ms * US_PER_MS / US_PER_S));
    }
    fflush(cfg->cli->err);
}

static bool is_over(const load_t *self, uint64_t now_us)
{
    const load_cfg_t *cfg = self->cfg;
    return (cfg->count > 0 && self->begun >= cfg->count) ||
           (cfg->duration_ms > 0 &&
            now_us - self->begin_us >= (uint64_t)cfg->duration_ms * US_PER_MS);
}

static void write_all(load_t *self)
{
    self->begin_us = self->shown_us = clock_monotonic_us();
    self->next_ns = self->begin_us * NS_PER_US;
    while (!self->is_ending || self->busy > 0) {
        uint64_t now_us = clock_monotonic_us();
        self->is_ending = self->is_ending || is_over(self, now_us);
        if (!self->is_ending) {
            add_due(self, now_us);
            write_due(self);
        }
        if (!self->is_ending || self->busy > 0) {
            turn(self, now_us);
        }
        show_progress(self, now_us);
    }
    if (self->shown_us != self->begin_us) {
        fputc('\n', self->cfg->cli->err);
    }
}

/* ---- setup ---- */

/* Raises the limit on open files to its maximum, as Go programs do. Each connection needs a descriptor. */
static int raise_file_limit(const load_cfg_t *cfg, size_t endpoints)
{
    enum { OTHERS = 32 };
    struct rlimit limit = {0};
    getrlimit(RLIMIT_NOFILE, &limit);
    limit.rlim_cur = limit.rlim_max;
    setrlimit(RLIMIT_NOFILE, &limit);
    size_t needed = cfg->clients * endpoints + OTHERS;
    return limit.rlim_cur >= needed
               ? EXIT_DONE
               : cli_fail(cfg->cli, EXIT_ERROR,
                          "%zu clients need %zu open files, but the limit is %llu; raise it with "
                          "ulimit -n",
                          cfg->clients, needed, (unsigned long long)limit.rlim_cur);
}

static int make_writers(load_t *self, const strings_t *endpoints)
{
    int code = raise_file_limit(self->cfg, endpoints->n);
    for (size_t i = 0; i < self->cfg->clients && code == EXIT_DONE; i++) {
        self->writers[i].load = self;
        self->clients[i] = cli_new_client(self->cfg->cli, endpoints->items, endpoints->n, &code);
    }
    return code;
}

int load_run(const load_cfg_t *cfg, load_result_t *result)
{
    const strings_t *endpoints = flags_strings(&cfg->cli->flags, "endpoints");
    load_t self = {.cfg = cfg,
                   .result = result,
                   .writers = xcalloc(cfg->clients, sizeof(load_writer_t)),
                   .clients = xcalloc(cfg->clients, sizeof(grpc_client_t *)),
                   .prng = {clock_random_seed()},
                   .prefix_size = strlen(cfg->prefix),
                   .value = xcalloc(cfg->value_size, 1)};
    self.key = xcalloc(self.prefix_size + cfg->key_size, 1);
    memcpy(self.key, cfg->prefix, self.prefix_size);
    *result = (load_result_t){0};
    int code = make_writers(&self, endpoints);
    if (code == EXIT_DONE) {
        write_all(&self);
        sum_up(&self);
    }
    for (size_t i = 0; i < cfg->clients; i++) {
        grpc_client_destroy(&self.clients[i]);
    }
    free(self.writers);
    free(self.clients);
    free(self.key);
    free(self.value);
    return code;
}
