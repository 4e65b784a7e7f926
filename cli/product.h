/* product: queries what a Quoral member reports beyond etcd's API, such as its version and ZeroMQ port. */
#pragma once

#include "cli/cli.h"
#include "native.pb-c.h"

/* Creates a client for a quick query of one server. It fails fast if the connection is refused, and prints nothing.
 * Returns NULL if `endpoint` is invalid. */
grpc_client_t *product_connect(grpc_tls_t *tls, const char *endpoint, int64_t dial_timeout_ms);
/* Like product_connect, for the first of several servers that answers. */
grpc_client_t *product_connect_any(grpc_tls_t *tls, const char *const *endpoints, size_t count,
                                   int64_t dial_timeout_ms);
/* Calls Native/Member. Returns NULL if the server is not Quoral or does not respond. The caller frees the response. */
Quoral__MemberResponse *product_ask(grpc_client_t *client, int64_t timeout_ms);
/* Like product_ask. If the server requires a login or refuses the credential, *refusal_p is set to its static
 * error text. */
Quoral__MemberResponse *product_ask_as(grpc_client_t *client, int64_t timeout_ms,
                                       const char **refusal_p);
