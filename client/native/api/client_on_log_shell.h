/* client_on_log_shell: delivers an application's log lines to its on_log, or to stderr, through client_log_shell.h. Not
 * pure; embedded in the client. */
#pragma once

#include "client/native/api/client_log_shell.h"
#include "client/quoral.h"

typedef struct {
    client_log_t *queue; /* NULL for quoralctl, whose on_log never blocks */
    bool is_stderr;
} client_on_log_t;

/* Replaces the application's on_log and log_arg in `options` with ones that never block. The caller destroys
 * the queue. */
void client_on_log_init(client_on_log_t *self, quoral_client_options_t *options);
