/* product: what a member of Quoral says of itself beyond etcd's API. */
#pragma once

#include "cli/cli.h"
#include "native.pb-c.h"

/* For a short question to one server: ends at once if nobody is there, and tells nothing. NULL: it is no endpoint. */
grpc_client_t *product_connect(grpc_tls_t *tls, const char *endpoint, int64_t dial_timeout_ms);
/* Asks a server. The caller frees the answer. NULL: it is none of Quoral's, or says nothing. */
Quoral__MemberResponse *product_ask(grpc_client_t *client, int64_t timeout_ms);
/* The same; *wants_login says that users are enforced and this is none. */
Quoral__MemberResponse *product_ask_as(grpc_client_t *client, int64_t timeout_ms,
                                       bool *wants_login);
