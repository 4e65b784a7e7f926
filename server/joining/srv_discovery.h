/* srv_discovery: the initial cluster from DNS SRV records (--discovery-srv), as in etcd. Pure;
 * srv_discovery_shell.h looks the records up. */
#pragma once

#include "server/options/options.h"

/* Like options_bootstrap, but the members are the peer URLs in `found`. This member is the one whose URL matches
 * --initial-advertise-peer-urls. */
char *srv_discovery_bootstrap(const options_t *options, const urls_t *found,
                              const host_lookup_t *names, bootstrap_t *out)
    __attribute__((warn_unused_result));
