/* service_health: runs the health check of `service run` periodically, one check at a time. */
#pragma once

#include "cli/cli.h"
#include "cli/service/service_probe.h"

#include <signal.h>
#include <sys/types.h>

typedef enum {
    SERVICE_HEALTH_NOTHING,
    SERVICE_HEALTH_GOOD,
    SERVICE_HEALTH_BAD
} service_health_verdict_t;

typedef struct {
    const char *name;       /* of the check, for log lines; NULL if there is no check */
    const char *command;    /* "" if there is none */
    service_probe_t *probe; /* the built-in check, or NULL */
    bool is_probing;
    int64_t interval_ms;
    int64_t timeout_ms;
    int64_t retries;
    pid_t check;       /* the running command, or 0 */
    bool is_late;      /* it was killed for exceeding the timeout */
    int64_t due_ms;    /* start time of the next check */
    int64_t late_ms;   /* deadline of the running command */
    int64_t failures;  /* consecutive failures */
    char failure[192]; /* why the last check failed */
} service_health_t;

/* Reads the --health flags. Returns 0 or an exit code. After 0, call service_health_end. */
int service_health_init(service_health_t *self, cli_t *cli) __attribute__((warn_unused_result));
/* Reaps, times out and starts checks, and returns a new verdict if there is one. Also call it after SIGCHLD. Checks run
 * with the signal mask `mask`. */
service_health_verdict_t service_health_turn(service_health_t *self, const sigset_t *mask,
                                             int64_t now_ms);
/* Returns the time until the next service_health_turn is due. */
int64_t service_health_wait_ms(const service_health_t *self, int64_t now_ms);
/* Cancels a running check and frees the state. May be called twice. */
void service_health_end(service_health_t *self);
