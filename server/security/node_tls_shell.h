/* node_tls: loads the TLS files for clients and peers at startup. With --auto-tls or --peer-auto-tls it generates them
 * first. Touches files.
 *
 * This folder loads a member's keys before its actors start, so that an unusable file fails the start instead of a
 * later connection. node_secret_shell.h loads those of --secret, and node_auth_shell.h those for tokens.
 * certificate_watch_shell.h then warns before a certificate expires. */
#pragma once

#include "actors/runtime/metrics.h"
#include "net/tls/tls_relay_shell.h"
#include "server/log/log_shell.h"
#include "server/options/options.h"
#include "server/security/certificate_watch_shell.h"

/* Loads the files for client connections. The data directory must exist. The caller owns *files_p, which stays NULL if
 * no URL uses TLS. Returns NULL, or an error that the caller frees. */
char *node_tls_open(const options_t *options, log_t *log, tls_files_t **files_p)
    __attribute__((warn_unused_result));
/* With --secret, this function creates *files_p instead. The advertised URLs must be final. `ca`, here and below, comes
 * from node_secret_init and must outlive the result. */
char *node_tls_issue(const options_t *options, const tls_ca_t *ca, log_t *log,
                     tls_files_t **files_p) __attribute__((warn_unused_result));
/* Creates the TLS relay for peer connections, which stays idle until a member has an https:// URL. The caller owns
 * *relay_p, and `log` and `metrics` must outlive it. Returns NULL, or an error that the caller frees. */
char *node_tls_open_relay(const options_t *options, const tls_ca_t *ca, log_t *log,
                          metrics_t *metrics, tls_relay_t **relay_p)
    __attribute__((warn_unused_result));
/* Starts watching the certificates' expiry. Call it after the functions above. The caller owns the result, which is
 * NULL if there are no certificates. */
certificate_watch_t *node_tls_watch(const options_t *options, log_t *log, metrics_t *metrics);
