/* client_pool_options_shell: checks the options of a pool and the flags of its requests, and applies their defaults.
 * Not pure, because it sets quoral_error. */
#pragma once

#include "client/native/pools/client_pool.h"

/* `given` may be NULL. Returns false after setting quoral_error. */
bool client_pool_options_read(const quoral_pool_options_t *given, quoral_pool_options_t *options);
/* Completes a submission. Returns NULL, or why the flags are invalid. */
const char *client_pool_options_apply(client_pool_submission_t *submission, unsigned flags);
