/* quoral/client.h: connecting to a cluster. */
#pragma once

#include "result.h"

#ifdef __cplusplus
extern "C" {
#endif

/* A client of one cluster. It is connected to one member at a time and fails over automatically. It has one background
 * thread, which runs all callbacks except `on_log`. */
typedef struct quoral_client quoral_client_t;

/* Options of quoral_client_new. All are optional if the environment variable QUORAL_CREDENTIALS names a
 * credentials file. */
typedef struct {
    /* The members' ZeroMQ request sockets, separated by commas: "tcp://10.0.0.1:2381,10.0.0.2:2381,ipc:///run/q". The
     * client tries them in order, starting at a random one. For failovers, it shuffles that order once. See also
     * quoral_client_learn_endpoints. NULL means the environment variable QUORAL_NATIVE_ENDPOINTS, or else the endpoints
     * in the credentials file. */
    const char *endpoints;
    uint32_t timeout_ms; /* default timeout of requests; 0 means 5000 */
    /* How long to wait for a member's first response before trying the next member. 0 means 1000. For a host that
     * accepts the connection, it grows with the round trip and after each failed round, up to 8000. */
    uint32_t dial_timeout_ms;
    /* The client fails over after three of these intervals without a message. 0 uses the server's setting, which is
     * 1000 by default. */
    uint32_t heartbeat_ms;
    /* CURVE keys, each 40 characters of Z85: the members' public key and the client's key pair. Set all three or none.
     * If none is set, they are read from the file or directory named by QUORAL_CREDENTIALS, if that is set. */
    const char *server_key;
    const char *public_key;
    const char *secret_key;
    /* Receives human-readable log lines about connections, failures to connect and rejected requests. `line` is valid
     * only during the call. NULL prints them to stderr. It runs on a thread of its own, one line at a time. The client
     * waits for it for at most 100 ms per second, and then continues, so a slow call can overlap other callbacks. */
    void (*on_log)(void *arg, const char *line);
    void *log_arg; /* passed to on_log */
} quoral_client_options_t;

/* Creates a client and returns without waiting. The client connects in the background, and reconnects whenever the
 * connection breaks.
 *
 * Returns NULL if the options are invalid. In that case, unless `error_p` is NULL, *error_p receives a message that the
 * caller frees with free(). */
QUORAL_API QUORAL_MUST_USE quoral_client_t *
quoral_client_new(const quoral_client_options_t *options, char **error_p);

/* Like quoral_client_new, but uses the credentials at `path`: a file from `quoralctl credentials create`, or a client's
 * directory from `quoralutl certificates`. The options must not contain keys in that case. If `path` is NULL, this is
 * the same as quoral_client_new. If it is "", no credentials are read, even if QUORAL_CREDENTIALS is set.
 *
 * When a credentials file is replaced, the client and its pools move to the new credential within seconds. While the
 * file is missing or damaged, they keep the current one. Its endpoints, and a directory, are read only once. */
QUORAL_API QUORAL_MUST_USE quoral_client_t *
quoral_client_new_with_credentials(const quoral_client_options_t *options, const char *path,
                                   char **error_p);

/* Closes the client, frees it and sets *self_p to NULL. Outstanding asynchronous requests complete with
 * QUORAL_CANCELLED, and the function returns after their callbacks have run. It waits up to half a second for pending
 * lease revocations, and until `on_log` has received all lines.
 *
 * Destroy all objects created from the client first. If one remains, the function only logs it and
 * leaves *self_p unchanged. It also does nothing when called from a callback of this client. */
QUORAL_API void quoral_client_destroy(quoral_client_t **self_p);

/* Returns whether the client currently has a session with a member. */
QUORAL_API bool quoral_client_is_connected(quoral_client_t *self);

/* Turns the learning of endpoints on or off. A client of a cluster that uses `quorald --join` learns the endpoints of
 * all voters and read replicas, and fails over to them when none of its configured endpoints works. Learning is on
 * unless the environment variable QUORAL_LEARN_ENDPOINTS is "false". Turning it off drops the learned endpoints, so
 * the client then uses only the configured ones. */
QUORAL_API void quoral_client_learn_endpoints(quoral_client_t *self, bool is_enabled);

/* Returns the configured endpoints followed by the learned ones, separated by commas. The caller frees the string with
 * free(). Returns NULL if `self` is NULL. */
QUORAL_API QUORAL_MUST_USE char *quoral_client_endpoints(quoral_client_t *self);

/* Authenticates as `user` and waits for the response. While authentication is enabled, all later requests of this
 * client run as that user. The client keeps the credentials and logs in again automatically. A client whose CURVE key
 * belongs to a user does not need to log in.
 *
 * The caller destroys the result. QUORAL_INVALID_ARGUMENT means that the user or password is wrong; an earlier login
 * stays in effect. QUORAL_FAILED_PRECONDITION means that authentication is disabled; the client logs in once it is
 * enabled. */
QUORAL_API QUORAL_MUST_USE quoral_result_t *
quoral_client_login(quoral_client_t *self, const char *user, const char *password);

#ifdef __cplusplus
}
#endif
