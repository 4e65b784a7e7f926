/* top_live: the full-screen mode of `quoralctl top`. Its calls never block, so keys and signals take effect at once
 * even while a member hangs. */
#pragma once

#include "cli/cli.h"
#include "cli/commands/performance/top_text.h"

#define TOP_PATH "/quoral.Native/Top"

/* Returns whether a later call may succeed where this one failed. */
bool top_may_retry(const grpc_status_t *status);

/* Shows *top_p and replaces it every `interval_ms`, until the user quits or a call fails for good. Returns 0, or 1 with
 * that failure in `status`. */
int top_live_run(cli_t *cli, top_layout_t layout, int64_t interval_ms, Quoral__TopResponse **top_p,
                 grpc_status_t *status) __attribute__((warn_unused_result));
