/* node_curve: starts the member's CURVE service with the keys that its options name. */
#pragma once

#include "actors/support/curve/curve_shell.h"
#include "server/log/log_shell.h"
#include "server/options/options.h"

/* Must run before any socket that uses CURVE is created. Returns NULL, or an error that the caller frees. `secret` is
 * NULL without --secret, and *curve_p stays NULL if CURVE is not used. */
char *node_curve_start(const options_t *options, const cluster_secret_t *secret, metrics_t *metrics,
                       log_t *log, curve_service_t **curve_p) __attribute__((warn_unused_result));
