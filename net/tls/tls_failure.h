/* tls_failure: the kinds of TLS failure. Decide by these, and not by an error's text, which is written for people and
 * may quote names from the other side's certificate. Pure. */
#pragma once

typedef enum {
    TLS_FAILURE_NONE,             /* also if the connection has failed before TLS began */
    TLS_FAILURE_NOT_TLS,          /* the other side speaks another protocol */
    TLS_FAILURE_INTERNAL,         /* either side has a fault of its own, which may pass */
    TLS_FAILURE_PEER_CERTIFICATE, /* this side has rejected the other's certificate, or got none */
    TLS_FAILURE_OWN_CERTIFICATE,  /* the other side has rejected this side's, or got none */
    TLS_FAILURE_ALERT,            /* the other side has sent any other alert */
    TLS_FAILURE_OTHER
} tls_failure_t;
