/* request_keys: the keys to which a request's load is attributed. Pure. */
#pragma once

#include "actors/gateway/api/decode.h"
#include "actors/gateway/api/load_sketch.h"

/* Sets the keys of a decoded request that its work is mostly about. In a transaction this is the first range of several
 * keys, or else the first key. Returns whether the request can change keys. */
bool request_keys(method_t method, const request_t *request, load_key_t *out);
/* For such a request: replaces those keys with the ones that its bytes are written to, if they differ. */
void request_written_keys(method_t method, const request_t *request, load_key_t *out);
