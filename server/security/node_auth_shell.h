/* node_auth: reads the JWT keys from the files that --auth-token names. */
#pragma once

#include "net/jwt/jwt.h"
#include "server/options/options.h"

/* Sets *out to a key that the caller owns, or to NULL for simple tokens. Returns NULL, or an error that the caller
 * frees. */
char *node_auth_key(const options_t *options, jwt_key_t **out) __attribute__((warn_unused_result));
