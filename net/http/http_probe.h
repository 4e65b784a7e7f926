/* http_probe: the protocol side of one HTTP health check. Pure; embedded in its owner, which connects and keeps time.
 *
 * The rules are those of Kubernetes' probes. A GET passes with a status from 200 to 399. Redirects to the same host are
 * followed, and a redirect to another host passes. Only the beginning of a long body is read. */
#pragma once

#include "net/http/http1_chunks.h"
#include "net/http/http1_parse.h"

typedef struct {
    bool is_tls;
    char *host; /* a name, or an address without brackets */
    uint16_t port;
    char *authority; /* the value of the Host header */
    char *path;      /* with the query; printable ASCII */
} http_probe_target_t;

/* These parse an http or https URL, and "HOST:PORT" or "tcp://HOST:PORT", respectively. They return NULL, or a static
 * error and leave *self empty. */
const char *http_probe_parse_url(const char *url, http_probe_target_t *self)
    __attribute__((warn_unused_result));
const char *http_probe_parse_address(const char *address, http_probe_target_t *self)
    __attribute__((warn_unused_result));
void http_probe_target_deinit(http_probe_target_t *self);

typedef enum {
    HTTP_PROBE_MORE, /* the response is incomplete */
    HTTP_PROBE_PASSED,
    HTTP_PROBE_FAILED, /* `failure` says why */
    HTTP_PROBE_REDIRECTED, /* connect to the new `target`, which has the same host, and send another request */
} http_probe_result_t;

typedef struct {
    http_probe_target_t target;
    char failure[128]; /* contains no text from the server */
    unsigned requests;
    /* The response to the current request. */
    buf_t head;
    unsigned interim_responses;
    bool has_head;
    http1_response_t response;
    http_fields_t fields;
    http1_chunks_t chunks;
    uint64_t body_bytes;
} http_probe_t;

void http_probe_init(http_probe_t *self, const http_probe_target_t *target);
void http_probe_deinit(http_probe_t *self);
/* Appends the request for `target`, and forgets the previous response. */
void http_probe_request(http_probe_t *self, buf_t *out);
/* These take the next bytes of the response, and the end of the connection, respectively. Call them only until the
 * result is not HTTP_PROBE_MORE, which http_probe_closed never returns. */
http_probe_result_t http_probe_receive(http_probe_t *self, slice_t bytes);
http_probe_result_t http_probe_closed(http_probe_t *self);
