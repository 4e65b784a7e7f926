/* The workers and callers of timing_pool.py. All callers send the same frames, and keep IN_FLIGHT requests going.
 *
 *   pool_load worker ENDPOINTS                            an echo worker (REP); prints its address
 *   pool_load dealer ADDRESS,... IN_FLIGHT BYTES SECONDS  one bare DEALER connected to all workers
 *   pool_load pool ENDPOINTS IN_FLIGHT BYTES SECONDS      a pool, waiting in quoral_pool_receive
 *   pool_load dealer-poll ..., pool_load pool-poll ...    the same, waiting in zmq_poll
 *
 * The workers' process ids follow a caller's arguments. It prints its requests per second, and the microseconds of CPU
 * time per request, first of itself and then of the workers. */
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include <quoral.h>
#include <zmq.h>

#define SERVICE   "echo"
#define WARM_UP_S 0.2

typedef struct {
    void *dealer;
    quoral_pool_t *pool;
    bool polls;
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

static void serve(const char *endpoints)
{
    char address[64];
    size_t size = sizeof address;
    void *socket = zmq_socket(zmq_ctx_new(), ZMQ_REP);
    require(zmq_bind(socket, "tcp://127.0.0.1:*") == 0, "cannot bind");
    zmq_getsockopt(socket, ZMQ_LAST_ENDPOINT, address, &size);
    quoral_service_t *service = quoral_service_new(
        new_client(endpoints), &(quoral_service_options_t){.name = SERVICE, .address = address});
    require(quoral_service_wait(service, QUORAL_SERVICE_REGISTERED, 60000), quoral_error());
    puts(address);
    fflush(stdout);
    zmq_msg_t message;
    zmq_msg_init(&message);
    while (zmq_msg_recv(&message, socket, 0) >= 0 && zmq_msg_send(&message, socket, 0) >= 0) {
    }
}

static void send_one(caller_t *self)
{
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
    require(argc >= 6, "see the top of pool_load.c for the arguments");
    uint32_t in_flight = (uint32_t)strtoul(argv[3], NULL, 10);
    size_t bytes = strtoul(argv[4], NULL, 10);
    static char body[1 << 24];
    require(bytes <= sizeof body, "at most 16 MiB per request");
    caller_t self = {.polls = strstr(argv[1], "-poll"),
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
