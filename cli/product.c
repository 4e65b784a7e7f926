#include "cli/product.h"

#include <stdlib.h>

grpc_client_t *product_connect(grpc_tls_t *tls, const char *endpoint, int64_t dial_timeout_ms)
{
    return product_connect_any(tls, &endpoint, 1, dial_timeout_ms);
}

grpc_client_t *product_connect_any(grpc_tls_t *tls, const char *const *endpoints, size_t count,
                                   int64_t dial_timeout_ms)
{
    char *error = NULL;
    grpc_client_t *client = grpc_client_new(&(grpc_client_cfg_t){.endpoints = endpoints,
                                                                 .endpoints_n = count,
                                                                 .tls = tls,
                                                                 .dial_timeout_ms = dial_timeout_ms,
                                                                 .refused_ms = 1,
                                                                 .send_bytes_max = 1024,
                                                                 .recv_bytes_max = 1 << 20},
                                            &error);
    free(error);
    return client;
}

Quoral__MemberResponse *product_ask(grpc_client_t *client, int64_t timeout_ms)
{
    const char *refusal = NULL;
    return product_ask_as(client, timeout_ms, &refusal);
}

Quoral__MemberResponse *product_ask_as(grpc_client_t *client, int64_t timeout_ms,
                                       const char **refusal_p)
{
    Quoral__MemberRequest request = QUORAL__MEMBER_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    grpc_status_t status = {0};
    if (grpc_client_call(client, "/quoral.Native/Member", &request.base,
                         &quoral__member_response__descriptor, timeout_ms, &answer, &status) == 0) {
        return (Quoral__MemberResponse *)answer;
    }
    static const api_error_t refusals[] = {API_USER_EMPTY, API_CREDENTIAL_REFUSED,
                                           API_CREDENTIAL_EXPIRED};
    for (size_t i = 0; i < sizeof refusals / sizeof *refusals; i++) {
        if (cli_is_error(&status, refusals[i])) {
            *refusal_p = api_error_text(refusals[i]);
        }
    }
    grpc_status_deinit(&status);
    return NULL;
}
