/* The workers and callers of timing_pool.py. All callers send the same frames, and keep IN_FLIGHT requests going.
 *
 *   pool_load worker ENDPOINTS                            an echo worker (REP); prints its address
 *   pool_load rep ADDRESS                                 the same, but it does not register
 *   pool_load dealer ADDRESS,... IN_FLIGHT BYTES SECONDS  one bare DEALER connected to all workers
 *   pool_load pool ENDPOINTS IN_FLIGHT BYTES SECONDS      a pool, waiting in quoral_pool_receive
 *   pool_load dealer-poll ..., pool_load pool-poll ...    the same, waiting in zmq_poll
 *   pool_load pool-http ...                               a pool whose requests have a path and headers
 *
 * The workers' process ids follow a caller's arguments. It prints its requests per second, and the microseconds of CPU
 * time per request, first of itself and then of the workers.
 *
 * For timing_pool_targets.py:
 *
 *   pool_load serve ENDPOINTS   an echo worker (quoral_serve); a second frame gives the microseconds to sleep
 *   pool_load paced ENDPOINTS RATE JOB_US TIMEOUT_MS SLOW_AT SECONDS
 *
 * `paced` prints "ready" and waits for a line of input. Then it sends at random times, whether or not replies come. Job
 * number SLOW_AT of each hundred takes a hundred times as long. For each quick job that succeeds, it prints when it
 * ended and its latency, in seconds. */
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include <quoral.h>
#include <zmq.h>

#define SERVICE   "echo"
#define WARM_UP_S 0.2
#define SLOW      100

typedef struct {
    void *dealer;
    quoral_pool_t *pool;
    bool polls;
    bool has_head;
    zmq_pollitem_t item;
    quoral_bytes_t body;
    uint32_t id;
} caller_t;

static void require(bool condition, const char *what)
{
    if (!condition) {
        fprintf(stderr, "pool_load: %s\n", what);
        exit(1);
    }
}

static double seconds_on(clockid_t clock)
{
    struct timespec now;
    clock_gettime(clock, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static double cpu_seconds_of(char **pids)
{
    double seconds = 0;
    for (; *pids; pids++) {
        clockid_t clock = 0;
        require(clock_getcpuclockid((pid_t)strtol(*pids, NULL, 10), &clock) == 0, "no such worker");
        seconds += seconds_on(clock);
    }
    return seconds;
}

static quoral_client_t *new_client(const char *endpoints)
{
    return quoral_client_new(&(quoral_client_options_t){.endpoints = endpoints}, NULL);
}

static void *bind_rep(const char *address)
{
    void *socket = zmq_socket(zmq_ctx_new(), ZMQ_REP);
    require(zmq_bind(socket, address) == 0, "cannot bind");
    return socket;
}

static void echo(void *socket)
{
    zmq_msg_t message;
    zmq_msg_init(&message);
    while (zmq_msg_recv(&message, socket, 0) >= 0 && zmq_msg_send(&message, socket, 0) >= 0) {
    }
}

static void serve(const char *endpoints)
{
    char address[64];
    size_t size = sizeof address;
    void *socket = bind_rep("tcp://127.0.0.1:*");
    zmq_getsockopt(socket, ZMQ_LAST_ENDPOINT, address, &size);
    quoral_service_t *service = quoral_service_new(
        new_client(endpoints), &(quoral_service_options_t){.name = SERVICE, .address = address});
    require(quoral_service_wait(service, QUORAL_SERVICE_REGISTERED, 60000), quoral_error());
    puts(address);
    fflush(stdout);
    echo(socket);
}

static void handle(void *arg, const quoral_bytes_t *frames, size_t frames_n,
                   quoral_answer_t *answer)
{
    (void)arg;
    if (frames_n > 1) {
        char text[16];
        snprintf(text, sizeof text, "%.*s", (int)frames[1].len, (const char *)frames[1].data);
        usleep((useconds_t)strtoul(text, NULL, 10));
    }
    quoral_answer_add(answer, frames[0]);
}

/* Returns whether a result came. The body of a quick job is the time at which it was sent. */
static bool receive_paced(quoral_pool_t *pool, double wait_s, double start)
{
    quoral_result_t *result = quoral_pool_receive(pool, (uint32_t)ceil(wait_s * 1000), NULL);
    if (!result) {
        return false;
    }
    double sent_at = 0;
    if (quoral_result_body(result).len == sizeof sent_at) {
        double now = seconds_on(CLOCK_MONOTONIC);
        memcpy(&sent_at, quoral_result_body(result).data, sizeof sent_at);
        printf("%f %f\n", now - start, now - sent_at);
    }
    quoral_result_destroy(&result);
    return true;
}

static void send_paced(char **words)
{
    quoral_pool_options_t options = {.size = sizeof options, .unannounced = true};
    quoral_pool_t *pool = quoral_pool_new(new_client(words[0]), SERVICE, &options);
    double rate = strtod(words[1], NULL);
    long job_us = strtol(words[2], NULL, 10);
    uint32_t timeout_ms = (uint32_t)strtoul(words[3], NULL, 10);
    long slow_at = strtol(words[4], NULL, 10);
    quoral_result_t *first = quoral_pool_request(pool, &(quoral_bytes_t){"", 0}, 1, 60000, 0);
    quoral_result_destroy(&first);
    puts("ready");
    fflush(stdout);
    getchar();
    double start = seconds_on(CLOCK_MONOTONIC);
    double end = start + strtod(words[5], NULL);
    srand48(getpid());
    double due = start;
    long unfinished = 0;
    for (long number = 0; due < end; number++, unfinished++) {
        double now = 0;
        while ((now = seconds_on(CLOCK_MONOTONIC)) < due) {
            unfinished -= receive_paced(pool, due - now, start);
        }
        bool is_slow = number % SLOW == slow_at;
        char text[24];
        snprintf(text, sizeof text, "%ld", is_slow ? SLOW * job_us : job_us);
        quoral_bytes_t frames[] = {{&now, is_slow ? 0 : sizeof now}, quoral_str(text)};
        require(quoral_pool_send(pool, frames, 2, timeout_ms, 0, NULL) == QUORAL_OK,
                quoral_error());
        due -= log(1 - drand48()) / rate;
    }
    while (unfinished > 0) {
        unfinished -= receive_paced(pool, 1, start);
    }
    quoral_pool_destroy(&pool);
}

static void send_one(caller_t *self)
{
#ifndef RELEASED
    if (self->has_head) {
        static const quoral_header_t headers[] = {{"Content-Type", "text/plain"},
                                                  {"Accept", "*/*"}};
        static const quoral_head_t head = {"POST", "/echo", headers,
                                           sizeof headers / sizeof *headers};
        require(quoral_pool_send_http(self->pool, &head, &self->body, 1, 0, 0, NULL) == QUORAL_OK,
                quoral_error());
        return;
    }
#endif
    if (self->pool) {
        require(quoral_pool_send(self->pool, &self->body, 1, 0, 0, NULL) == QUORAL_OK,
                quoral_error());
        return;
    }
    self->id++;
    zmq_send(self->dealer, &self->id, sizeof self->id, ZMQ_SNDMORE);
    zmq_send(self->dealer, "", 0, ZMQ_SNDMORE);
    require(zmq_send(self->dealer, self->body.data, self->body.len, 0) >= 0, "cannot send");
}

static void receive_from_pool(caller_t *self)
{
    quoral_result_t *result = NULL;
    while (!(result = quoral_pool_receive(self->pool, self->polls ? 0 : 60000, NULL))) {
        zmq_poll(&self->item, self->polls, self->polls ? -1 : 0);
    }
    require(quoral_result_is_ok(result), quoral_result_text(result));
    require(quoral_result_body(result).len == self->body.len, "wrong reply");
    quoral_result_destroy(&result);
}

static void receive_from_dealer(caller_t *self)
{
    zmq_msg_t part;
    zmq_msg_init(&part);
    while (zmq_msg_recv(&part, self->dealer, self->polls ? ZMQ_DONTWAIT : 0) < 0) {
        zmq_poll(&self->item, 1, -1);
    }
    zmq_msg_recv(&part, self->dealer, 0);
    require(zmq_msg_recv(&part, self->dealer, 0) == (int)self->body.len, "wrong reply");
    zmq_msg_close(&part);
}

/* Replaces each answered request with a new one, and returns how many were answered. */
static double run_for(caller_t *self, double seconds)
{
    double end = seconds_on(CLOCK_MONOTONIC) + seconds;
    double answered = 0;
    while (seconds_on(CLOCK_MONOTONIC) < end) {
        (self->pool ? receive_from_pool : receive_from_dealer)(self);
        send_one(self);
        answered++;
    }
    return answered;
}

int main(int argc, char **argv)
{
    if (argc == 3 && strcmp(argv[1], "worker") == 0) {
        serve(argv[2]);
        return 1;
    }
    if (argc == 3 && strcmp(argv[1], "rep") == 0) {
        echo(bind_rep(argv[2]));
        return 1;
    }
    if (argc == 3 && strcmp(argv[1], "serve") == 0) {
        quoral_worker_options_t options = {.size = sizeof options, .bind = "tcp://127.0.0.1:*"};
        return !quoral_serve(new_client(argv[2]), &(quoral_service_options_t){.name = SERVICE},
                             &options, handle);
    }
    if (argc == 8 && strcmp(argv[1], "paced") == 0) {
        send_paced(argv + 2);
        return 0;
    }
    require(argc >= 6, "see the top of pool_load.c for the arguments");
    uint32_t in_flight = (uint32_t)strtoul(argv[3], NULL, 10);
    size_t bytes = strtoul(argv[4], NULL, 10);
    static char body[1 << 24];
    require(bytes <= sizeof body, "at most 16 MiB per request");
    caller_t self = {.polls = strstr(argv[1], "-poll"),
                     .has_head = strstr(argv[1], "-http"),
                     .item = {.events = ZMQ_POLLIN},
                     .body = {memset(body, 'x', bytes), bytes}};
    if (strncmp(argv[1], "pool", strlen("pool")) == 0) {
        quoral_pool_options_t options = {
            .size = sizeof options, .in_flight = in_flight, .unannounced = true};
        self.pool = quoral_pool_new(new_client(argv[2]), SERVICE, &options);
        self.item.fd = self.polls ? quoral_pool_fd(self.pool) : -1;
    } else {
        self.item.socket = self.dealer = zmq_socket(zmq_ctx_new(), ZMQ_DEALER);
        for (char *address = NULL; (address = strsep(&argv[2], ","));) {
            require(zmq_connect(self.dealer, address) == 0, "cannot connect");
        }
    }
    /* The requests start once all workers are connected, so that both kinds of caller spread them evenly. */
    nanosleep(&(struct timespec){.tv_nsec = 100000000}, NULL);
    for (uint32_t i = 0; i < in_flight; i++) {
        send_one(&self);
    }
    run_for(&self, WARM_UP_S);
    double start = seconds_on(CLOCK_MONOTONIC);
    double start_cpu = seconds_on(CLOCK_PROCESS_CPUTIME_ID);
    double start_workers = cpu_seconds_of(argv + 6);
    double answered = run_for(&self, strtod(argv[5], NULL));
    printf("%.0f %.2f %.2f\n", answered / (seconds_on(CLOCK_MONOTONIC) - start),
           (seconds_on(CLOCK_PROCESS_CPUTIME_ID) - start_cpu) * 1e6 / answered,
           (cpu_seconds_of(argv + 6) - start_workers) * 1e6 / answered);
    return 0;
}
