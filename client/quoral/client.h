/* quoral/client.h: a client, one connection at a time to the members of one cluster. */
#pragma once

#include "result.h"

#ifdef __cplusplus
extern "C" {
#endif

typedef struct quoral_client quoral_client_t;

typedef struct {
    /* Request sockets of members, with commas between them: "tcp://10.0.0.1:2381,10.0.0.2:2381,ipc:///run/q". They
     * are tried in this order, beginning with one chosen at random. */
    const char *endpoints;
    uint32_t timeout_ms;      /* of calls that do not say one; 0: 5000 */
    uint32_t dial_timeout_ms; /* for a member's first word; 0: 1000 */
    uint32_t heartbeat_ms;    /* after three of silence a member is left; 0: the server's (1000) */
    /* CURVE: the members' public key and an own key pair, 40 characters of Z85 each; all three or none. With none,
     * they are read from the directory that the environment variable QUORAL_CREDENTIALS names, if it is set. */
    const char *server_key;
    const char *public_key;
    const char *secret_key;
    /* What happens to connections, and why there is none, one line each; for people. NULL: nobody hears of it. */
    void (*on_log)(void *arg, const char *line);
    void *log_arg;
} quoral_client_options_t;

/* Returns at once; the connection comes by itself, and again whenever it breaks. NULL: the options cannot be used, and
 * *error_p, unless error_p is NULL, is a text to be freed with free(). */
QUORAL_API QUORAL_MUST_USE quoral_client_t *
quoral_client_new(const quoral_client_options_t *options, char **error_p);
/* Like quoral_client_new, but reads the CURVE keys from `directory`, a client's directory from `quoralutl
 * certificates`. The options must not contain keys then. With NULL this is quoral_client_new. With "" no directory is
 * read, even if QUORAL_CREDENTIALS is set. */
QUORAL_API QUORAL_MUST_USE quoral_client_t *
quoral_client_new_with_credentials(const quoral_client_options_t *options, const char *directory,
                                   char **error_p);
/* Ends calls that have no result yet as cancelled; returns when their callbacks have. Takes no other time worth
 * mentioning. While objects made from it are there it does nothing: on_log names one, and *self_p stays. */
QUORAL_API void quoral_client_destroy(quoral_client_t **self_p);
/* Whether a member has welcomed this client, now. */
QUORAL_API bool quoral_client_is_connected(quoral_client_t *self);

/* While the cluster enforces users, all that this client asks for is asked for by this user from now on; it logs in
 * again by itself. QUORAL_INVALID_ARGUMENT: wrong user or password; an earlier login still holds.
 * QUORAL_FAILED_PRECONDITION: users are not enforced; when they are, it logs in. Clients with a CURVE key that is a
 * user's need not. */
QUORAL_API QUORAL_MUST_USE quoral_result_t *
quoral_client_login(quoral_client_t *self, const char *user, const char *password);

#ifdef __cplusplus
}
#endif
