/* tls_flags: whom quoralctl trusts and what it shows, by etcdctl's flags. Reads files. */
#pragma once

#include "cli/cli.h"

/* Fills in --cacert, --cert and --key, where they were not given, from the directory of --credentials or
 * QUORAL_CREDENTIALS. Returns 0, or the exit code after printing the error. */
int tls_flags_apply_credentials(cli_t *cli) __attribute__((warn_unused_result));
/* --cert, --key and --cacert behind `prefix`, and those that turn TLS on without them. 0: the
 * caller deinits *tls. Otherwise the exit code; the error is printed. */
int tls_flags_read(cli_t *cli, const char *prefix, grpc_tls_t *tls)
    __attribute__((warn_unused_result));
