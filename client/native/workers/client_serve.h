/* client_serve: decides which requests a worker keeps, and which caller may send next (docs/reference/pool_protocol.md,
 * "Flow control" and "Controls"). Pure; owned by a client_jobs_t.
 *
 * A request is either run or handed back, never both. That is what allows a pool to send it elsewhere.
 *
 * client_jobs_shell.c connects it to the port and the registration, and quoral_serve_shell.c runs the handlers. */
#pragma once

#include <sys/queue.h>

#include "base/containers/table.h"
#include "client/native/workers/client_stats.h"

enum { CLIENT_SERVE_STALL_MIN_US = 2000 }; /* a shorter job never counts as slow */

typedef struct client_serve_caller client_serve_caller_t;

/* A message of a ROUTER socket. The owner sets the first two fields, and zeroes the others. */
typedef struct client_serve_job {
    const slice_t *frames;
    size_t frames_n;

    size_t body_at;                /* the index of the body's first frame */
    slice_t extension;             /* of its header */
    uint64_t deadline_us;          /* DEADLINE_NONE also while its stream has no credit */
    client_serve_caller_t *caller; /* NULL if the caller is plain */
    STAILQ_ENTRY(client_serve_job) link;
    TAILQ_ENTRY(client_serve_job) caller_link;
    uint32_t id;
    bool is_retry;
    bool is_fallback;
    bool is_idempotent;
    bool needs_http;
    uint32_t delay_us; /* how long its handler must wait once it is started */
    uint64_t moved_us; /* when it arrived, and later when it started */
    bool is_started;

    bool ends_with_connection;
    bool is_disconnected;
    /* Why its handler must stop, or QUORAL_OK: QUORAL_CANCELLED, or for a stream also QUORAL_UNAVAILABLE after a drain,
     * and QUORAL_PERMISSION_DENIED. */
    quoral_code_t stopped;
    /* Its deadline has passed. The owner also sets this if it has told the handler so. */
    bool is_late;
    bool is_hung;          /* its owner has given up on it, so it counts as overdue */
    uint32_t timeout_ms;   /* with which its deadline restarts */
    uint64_t restarted_us; /* when that last happened, or 0 */

    bool takes_pieces;
    bool is_stream;   /* its handler has tried to send a piece */
    bool has_begun;   /* it has sent one */
    bool has_data;    /* one that is not empty, as that of an HTTP response's head may be */
    bool is_answered; /* a drain has ended its stream */
    uint64_t begun_us;
    int64_t credit;
    TAILQ_ENTRY(client_serve_job) stream_link;
} client_serve_job_t;

typedef struct {
    const char *service; /* borrowed */
    int concurrency;
    bool serves_http;
    quoral_stats_t *stats; /* may be NULL */
    /* None of these functions may call the core. */
    void (*send)(void *arg, slice_t frame, bool has_more);
    void (*free_job)(client_serve_job_t *job);
    bool (*is_alias)(void *arg, slice_t service); /* whether the worker serves that one too */
    /* Whether the job's sender may call now. It is asked on arrival, before the start and before each piece. NULL
     * accepts all. */
    bool (*may_call)(void *arg, const client_serve_job_t *job);
    void *arg;
    void (*write_report)(void *arg, buf_t *out); /* appends the worker's statistics */
    /* Reports that a started job must stop, has credit again, or has another timeout. It may be NULL. */
    void (*on_change)(void *arg, client_serve_job_t *job);
} client_serve_cfg_t;

typedef struct {
    client_serve_cfg_t cfg;
    STAILQ_HEAD(, client_serve_job) queue;
    int waiting; /* queued jobs of pools; counting those of plain callers would lock pools out */
    int running;
    int retries;     /* queued and running jobs that may have killed another worker */
    table_t callers; /* pools that have a job here, or are blocked */
    TAILQ_HEAD(, client_serve_caller) wait_list; /* pools that wait for a window, oldest first */
    int blocked;
    double typical_us; /* the usual duration of a job, or 0 before the first */
    int backlog;       /* how many jobs may wait */
    uint64_t stall_us; /* when the running jobs count as slow; never while a handler is free */
    uint64_t invite_us;
    uint64_t finished_us; /* when the last job ended */
    bool has_turned_away; /* it has answered BUSY since then */
    bool is_draining;
    bool is_closed;

    TAILQ_HEAD(, client_serve_job) streams; /* running jobs that have sent a piece */
    uint64_t drain_us;                      /* when their drain began, or DEADLINE_NONE */
    uint64_t drain_window_us;
    uint64_t streams_us; /* when to check them next during that drain */
} client_serve_t;

void client_serve_init(client_serve_t *self, const client_serve_cfg_t *cfg);
/* Discards the queue. No job may be running. */
void client_serve_deinit(client_serve_t *self);

/* Takes any message. One that has only the route reports the end of that connection. `arrived_us` is the earliest time
 * at which it can have arrived. */
void client_serve_receive(client_serve_t *self, client_serve_job_t **job_p, uint64_t arrived_us,
                          uint64_t now_us);
/* Returns a job that the owner must run and finish, or NULL if there is none or no handler is free. */
client_serve_job_t *client_serve_start(client_serve_t *self, uint64_t now_us);
/* Sends the envelope of a started job's next piece, and the owner must then send one frame of `bytes`. The job must
 * have credit, or be stopped. Only the first piece may have a head. Returns false if the stream cannot continue, and
 * client_serve_finish then fails the job with the reason. */
bool client_serve_send_piece(client_serve_t *self, client_serve_job_t *job, size_t bytes,
                             slice_t head, uint64_t now_us) __attribute__((warn_unused_result));

typedef struct {
    quoral_code_t code;
    quoral_code_t counts_as; /* differs from `code` if the reply is an HTTP error page */
    bool is_handed_back;     /* it has failed without any effect, so its pool may send it again */
    slice_t extension;       /* for the reply's header */

    /* client_serve_finish sets these. */
    const char *text; /* the error message, if it has replaced the fields above */
    bool is_canceled; /* the job counts neither as a success nor as a failure */
    bool is_fault;    /* it counts against the worker */
    bool has_data;    /* it is a stream, and has sent some */
} client_serve_outcome_t;

/* Ends a started job. Returns true if it has sent the reply's envelope. The owner must then send the body, which is the
 * error message unless `code` is QUORAL_OK. A plain caller gets no error, because it would take it for a result.
 * A stream that may be incomplete fails whatever the outcome says, and the core sends that error itself. */
bool client_serve_finish(client_serve_t *self, client_serve_job_t **job_p,
                         client_serve_outcome_t *outcome, uint64_t now_us)
    __attribute__((warn_unused_result));
/* Returns whether a request waits for the running jobs, which from now on count as slow. A pool whose window is full
 * sends nothing, so it is offered one more place. If it has a request, a later call returns true. */
bool client_serve_probe_demand(client_serve_t *self, uint64_t now_us);
/* Hands back the requests of pools that have not started. Until `is_closed`, they may return with FALLBACK. */
void client_serve_drain(client_serve_t *self, bool is_closed);
/* Limits the time of all streams from now on. Only the first call counts. */
void client_serve_drain_streams(client_serve_t *self, uint64_t window_us, uint64_t now_us);
/* Does the work that is due, and returns the time of the next. Call it after the other functions. */
uint64_t client_serve_step(client_serve_t *self, uint64_t now_us);
