#include "client/native/pools/client_pool_options_shell.h"

#include <stdlib.h>

#include "client/native/api/client_shell.h"

enum {
    IN_FLIGHT = 16,
    ATTEMPTS_MAX = 100,
    HEARTBEAT_TIMEOUT_MS = 3000,
    HEARTBEAT_TIMEOUT_MIN_MS = 100,
    HEARTBEAT_TIMEOUT_MAX_MS = 3600000,
};

bool client_pool_options_read(const quoral_pool_options_t *given, quoral_pool_options_t *options)
{
    if (!client_read_options(given, options, sizeof *options, "quoral_pool_options_t")) {
        return false;
    }
    options->in_flight = options->in_flight ? options->in_flight : IN_FLIGHT;
    if (options->in_flight > LIMIT_POOL_IN_FLIGHT) {
        return client_refuse("in_flight must be at most %d", LIMIT_POOL_IN_FLIGHT);
    }
    _Static_assert(offsetof(quoral_pool_options_t, attempts) % _Alignof(quoral_pool_options_t) == 0,
                   "a new field must not lie in the uninitialized padding of an older program");
    options->attempts = options->attempts ? options->attempts : LIMIT_POOL_ATTEMPTS;
    if (options->attempts > ATTEMPTS_MAX) {
        return client_refuse("attempts must be at most %d", ATTEMPTS_MAX);
    }
    uint32_t *timeout_ms = &options->heartbeat_timeout_ms;
    *timeout_ms = *timeout_ms ? *timeout_ms : HEARTBEAT_TIMEOUT_MS;
    if (*timeout_ms < HEARTBEAT_TIMEOUT_MIN_MS || *timeout_ms > HEARTBEAT_TIMEOUT_MAX_MS) {
        return client_refuse("heartbeat_timeout_ms must be between %d and %d",
                             HEARTBEAT_TIMEOUT_MIN_MS, HEARTBEAT_TIMEOUT_MAX_MS);
    }
    if (options->secure && options->server_key) {
        return client_refuse("secure cannot be combined with server_key");
    }
    char *error = client_check_keys(options->server_key, options->public_key, options->secret_key);
    bool is_valid = !error || client_refuse("%s", error);
    free(error);
    return is_valid;
}

const char *client_pool_options_apply(client_pool_submission_t *submission, unsigned flags)
{
    static const quoral_bytes_t empty_body = {0};
    const quoral_head_t *head = submission->head;
    if (flags > (head ? QUORAL_NOT_IDEMPOTENT : (unsigned)QUORAL_IDEMPOTENT)) {
        return head
                   ? "quoral: not sent: flags must be 0, QUORAL_IDEMPOTENT or QUORAL_NOT_IDEMPOTENT"
                   : "quoral: not sent: flags must be 0 or QUORAL_IDEMPOTENT";
    }
    submission->is_idempotent =
        flags == QUORAL_IDEMPOTENT || (flags == 0 && head && client_head_is_idempotent(head));
    if (head && submission->frames_n == 0) {
        submission->frames = &empty_body;
        submission->frames_n = 1;
    }
    return NULL;
}
