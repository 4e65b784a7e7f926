#include "server/security/node_curve_shell.h"

static void write_log(void *context, log_level_t level, const char *text, const log_field_t *fields)
{
    log_write(context, level, "curve", text, fields);
}

char *node_curve_start(const options_t *options, const cluster_secret_t *secret, metrics_t *metrics,
                       log_t *log, curve_service_t **curve_p)
{
    curve_cfg_t cfg = {.secret_key = {[CURVE_PEER] = options->peer_curve_secret_key,
                                      [CURVE_NATIVE] = options->native_curve_secret_key},
                       .allowed_keys = {[CURVE_PEER] = options->peer_curve_allowed_keys,
                                        [CURVE_NATIVE] = options->native_curve_allowed_keys},
                       .peer_urls =
                           options->advertise_peer_is_given ? &options->advertise_peer : NULL,
                       .secret = secret,
                       .metrics = metrics,
                       .log = write_log,
                       .log_context = log};
    return curve_start(&cfg, curve_p);
}
