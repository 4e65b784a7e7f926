/* srv_discovery_shell: looks up the SRV records of --discovery-srv. Blocks until the resolver returns. */
#pragma once

#include "server/options/options.h"

/* Stores the peer URLs of _etcd-server-ssl._tcp (https) and _etcd-server._tcp (http). Returns NULL, or an error that
 * the caller frees. */
char *srv_discovery_look_up(const options_t *options, urls_t *found)
    __attribute__((warn_unused_result));
