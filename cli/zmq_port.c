#include "cli/zmq_port.h"

#include <stdlib.h>
#include <string.h>

#include "base/text/host_port.h"
#include "base/xalloc.h"
#include "client/grpc/grpc_endpoint.h"
#include "client/native/connection/client_port_shell.h"

#define ANSWER_MS 500

client_port_kind_t zmq_port_kind(const char *endpoint)
{
    grpc_endpoint_t parsed;
    if (grpc_endpoint_parse(endpoint, &parsed) != 0) {
        return CLIENT_PORT_UNKNOWN;
    }
    char *address = parsed.unix_socket ? xasprintf("ipc://%s", parsed.path)
                                       : host_port_join("tcp", parsed.host, parsed.port);
    client_port_kind_t kind = client_port_identify(address, ANSWER_MS);
    free(address);
    grpc_endpoint_deinit(&parsed);
    return kind;
}
