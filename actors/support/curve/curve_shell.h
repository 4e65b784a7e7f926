/* curve: the CURVE keys of this process, and those that are allowed to connect to it. One instance per process. Its
 * thread reloads the allowed keys once a second, and answers libzmq's question about each new peer connection (ZAP).
 * The ports for clients do not use libzmq, so their gateway asks curve_user_of instead.
 *
 * The user of a domain calls curve_take_change before it takes messages. After a revocation, the gateway closes the
 * connections of that key. libzmq cannot close a single connection, so the peer actor binds a new socket.
 *
 * Owned by main: started before the first socket of a domain, stopped after the last. Each domain has one user. */
#pragma once

#include <czmq.h>

#include "actors/runtime/metrics.h"
#include "actors/runtime/outbox.h"
#include "messages/raft_log/credential.h"
#include "net/zmtp/curve_certificate.h"
#include "net/urls.h"

typedef enum { CURVE_PEER, CURVE_NATIVE, CURVE_DOMAINS } curve_domain_id_t;

typedef struct curve_service curve_service_t;
typedef struct curve_domain curve_domain_t;

typedef struct {
    /* Per domain both or neither. */
    const char
        *secret_key[CURVE_DOMAINS]; /* a certificate file; NULL = the domain is without CURVE */
    const char *allowed_keys[CURVE_DOMAINS]; /* a directory */
    const cluster_secret_t *secret; /* replaces both for CURVE_NATIVE; NULL without --secret */
    const urls_t *peer_urls; /* what --initial-advertise-peer-urls says; NULL = it is not given */
    metrics_t *metrics;      /* the thread is the only writer */
    void (*log)(void *context, log_level_t level, const char *text, const log_field_t *fields);
    void *log_context;
} curve_cfg_t;

/* NULL = *curve_p runs; NULL too when no domain has CURVE: there is no thread then. Else why not, yours. */
char *curve_start(const curve_cfg_t *cfg, curve_service_t **curve_p)
    __attribute__((warn_unused_result));
/* Accepts NULL; nulls the pointer. */
void curve_stop(curve_service_t **self_p);
/* NULL = the domain is without CURVE; also of NULL. */
curve_domain_t *curve_domain(curve_service_t *self, curve_domain_id_t id);

/* ---- for the domain's user ---- */

/* Returns the domain's own secret key, which is CURVE_KEY_BYTES long. */
const uint8_t *curve_secret_key(const curve_domain_t *self);
/* Returns false for a domain with a cluster secret, whose keys are in the store. */
bool curve_has_list(const curve_domain_t *self);
/* Returns the name under which the key is listed, which the caller frees, or NULL if it is not allowed. */
char *curve_user_of(curve_domain_t *self, const uint8_t key[CURVE_KEY_BYTES]);
/* Makes a socket one that lets in only allowed keys. Before it is bound. */
void curve_serve(const curve_domain_t *self, zsock_t *socket);
/* Makes a socket one that connects to the member that listens at `url`, in its `turn` if its certificates hold
 * several keys. True = *server_key is what it must show. False = no certificate names the URL: do not connect.
 * Before it is connected. */
bool curve_connect(curve_domain_t *self, zsock_t *socket, const char *url, size_t turn,
                   uint8_t server_key[CURVE_KEY_BYTES]);
/* Is that key still one of who listens there? */
bool curve_is_key_of(curve_domain_t *self, const char *url,
                     const uint8_t server_key[CURVE_KEY_BYTES]);

typedef enum {
    CURVE_SAME,
    CURVE_CHANGED, /* keys were added, or their certificates changed */
    CURVE_REVOKED  /* a key is not allowed any more, or belongs to another user */
} curve_change_t;
/* What has happened since the last call; cheap when nothing has. */
curve_change_t curve_take_change(curve_domain_t *self);
/* Readable when something has happened, or is about to within a moment. */
int curve_change_fd(const curve_domain_t *self);
