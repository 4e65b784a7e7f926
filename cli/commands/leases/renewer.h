/* renewer: keeps a lease alive over a gRPC stream, and reopens the stream when it breaks. Embedded in its owner, which
 * runs the borrowed client. */
#pragma once

#include "cli/cli.h"
#include "client/native/client_stall.h"

typedef struct renewer {
    grpc_client_t *client;
    FILE *err; /* for the warning about a stall */
    int64_t id;
    bool require_leader;
    int64_t margin_ms; /* how long before deadline_ms the owner needs a renewal */
    /* Called after each renewal, and when the stream breaks. Both may be NULL. */
    void (*on_renewed)(void *arg, const Etcdserverpb__LeaseKeepAliveResponse *answer);
    void (*on_broken)(void *arg, const grpc_status_t *status);
    void *arg;

    grpc_stream_t *stream; /* NULL until it is opened at next_ms */
    bool waiting;          /* a renewal is in flight */
    bool gone;             /* the lease has expired or was revoked */
    int64_t next_ms;       /* when to renew or to reopen the stream */
    int64_t sent_ms;       /* when the last renewal was sent */
    int64_t deadline_ms;   /* the lease counts as expired if it is not renewed by then */
    int64_t ttl_ms;        /* 0 until the first renewal */
    client_stall_t stalls;
} renewer_t;

/* The clock for all times above. It keeps running while the machine is suspended. */
int64_t renewer_now_ms(void);
/* How long to wait for the first response. */
#define RENEWER_FIRST_TIMEOUT_MS 5000
/* The owner must not wait longer than this at a time, or the wait would look like a stall. */
#define RENEWER_WAIT_MAX_MS (CLIENT_STALL_STEP_US / 1000)

/* Sends a renewal if one is due. Call it after each run of the client. */
void renewer_tick(renewer_t *self);
/* Prints a warning if the time for a renewal has just run out because this process did not run. Call it after each
 * wait. */
void renewer_check_stall(renewer_t *self);
/* Call this after a blocking request, so that the wait for the cluster does not count as a stall. */
void renewer_excuse(renewer_t *self);
/* Returns the time of the next tick, at most deadline_ms. */
int64_t renewer_due_ms(const renewer_t *self);
void renewer_stop(renewer_t *self);
