/* node_dns: adds a DNS server to the gateway if --listen-dns is set. Call it before the actors start. */
#pragma once

#include "actors/gateway/gateway_shell.h"
#include "server/listeners/node_listeners_shell.h"

/* Returns NULL, or an error that the caller frees. */
char *node_dns_listen(const options_t *options, node_listeners_t *listeners, gateway_t *gateway,
                      metrics_t *metrics) __attribute__((warn_unused_result));
