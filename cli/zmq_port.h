/* zmq_port: identifies a Quoral ZeroMQ port that the user has mistaken for a gRPC port. Connects to it. */
#pragma once

#include "client/native/connection/client_port.h"

/* Returns the kind of port. All ports with CURVE look alike: CLIENT_PORT_ENCRYPTED. `endpoint` has the syntax of
 * grpc_endpoint_parse. */
client_port_kind_t zmq_port_kind(const char *endpoint);
