#include "server/check_config_shell.h"

#include <czmq.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "server/security/node_auth_shell.h"
#include "server/security/node_curve_shell.h"
#include "server/security/node_secret_shell.h"
#include "server/security/node_tls_shell.h"

/* A member that has data ignores the settings for bootstrapping, so errors in those are only warnings. */
static void warn_if_new_member_fails(const options_t *options, log_t *log)
{
    bootstrap_t bootstrap = {0};
    bool discovers = options->join.founders.count > 0 || *options->discovery_srv;
    char *error = options->refuses_new ? options_explain_refusal(options)
                  : discovers          ? NULL
                                       : options_bootstrap(options, NULL, &bootstrap);
    if (error) {
        log_write(log, LEVEL_WARN, LOG_HERE, "a member without data may refuse to start",
                  LOG_FIELDS(log_text("error", error)));
    }
    free(error);
    bootstrap_deinit(&bootstrap);
}

/* Self-signed certificates are kept in the data directory. */
static void skip_self_signed(tls_options_t *tls)
{
    if (tls->is_auto) {
        tls->is_on = tls->is_auto = false;
    }
}

/* The order is that of node_start, so that both report the same error. */
static char *load_keys(const options_t *options, log_t *log)
{
    metrics_t *metrics = xcalloc(1, sizeof *metrics);
    node_secret_t secret = {0};
    curve_service_t *curve = NULL;
    tls_files_t *tls = NULL;
    tls_relay_t *relay = NULL;
    jwt_key_t *token_key = NULL;
    char *error = node_secret_init(&secret, options);
    error = error ? error : node_curve_start(options, secret.shared, metrics, log, &curve);
    error = error ? error : node_tls_open(options, log, &tls);
    error = error ? error : node_tls_open_relay(options, secret.ca, log, metrics, &relay);
    error = error ? error : node_auth_key(options, &token_key);
    if (!error && secret.ca) {
        error = node_tls_issue(options, secret.ca, log, &tls);
    }
    jwt_key_unref(&token_key);
    tls_relay_destroy(&relay);
    tls_files_destroy(&tls);
    curve_stop(&curve);
    node_secret_deinit(&secret);
    free(metrics);
    return error;
}

int check_config_run(options_t *options, log_t *log)
{
    zsys_handler_set(NULL); /* CZMQ's handler would let the command continue after Ctrl-C */
    warn_if_new_member_fails(options, log);
    skip_self_signed(&options->client_tls);
    skip_self_signed(&options->peer_tls);
    char *error = log_check(&options->log);
    error = error ? error : load_keys(options, log);
    int code = error ? 1 : 0;
    log_write(log, error ? LEVEL_FATAL : LEVEL_INFO, LOG_HERE,
              error ? error : "the configuration is valid", NULL);
    free(error);
    zsys_shutdown();
    return code;
}
