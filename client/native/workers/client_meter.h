/* client_meter: measures the jobs of one worker. Pure; embedded in a client_monitor_t. _meter.py does the same. */
#pragma once

#include <sys/queue.h>

#include "client/native/workers/client_stats.h"

enum {
    CLIENT_METER_PERIOD_US = 30000000, /* recent jobs are those of this period and the one before */
    /* A job is overdue once it is past its deadline by all the time that it had, and by at least this much. A request
     * that has spent its timeout in a queue says little about the worker. */
    CLIENT_METER_GRACE_US = 2000000,
};

/* A running job. The owner sets both times, and keeps it in place until it has finished. */
typedef struct client_meter_job {
    uint64_t started_us;
    uint64_t deadline_us;
    TAILQ_ENTRY(client_meter_job) link;
} client_meter_job_t;

typedef struct {
    uint64_t jobs, total_us, max_us;
} client_meter_period_t;

typedef struct {
    TAILQ_HEAD(, client_meter_job) running; /* oldest first */
    uint64_t values[CLIENT_STATS];          /* by quoral_stat_t; see client_meter_update */
    client_meter_period_t current, previous;
    uint64_t created_us;
    uint64_t period_us; /* when the current period began */
} client_meter_t;

void client_meter_init(client_meter_t *self, uint64_t concurrency, uint64_t now_us);
void client_meter_start(client_meter_t *self, client_meter_job_t *job);
void client_meter_finish(client_meter_t *self, client_meter_job_t *job, bool has_failed,
                         uint64_t now_us);
/* Computes the values that depend on the time. */
void client_meter_update(client_meter_t *self, uint64_t now_us);
bool client_meter_is_overdue(const client_meter_job_t *job, uint64_t now_us);
int client_meter_count_overdue(const client_meter_t *self, uint64_t now_us);
