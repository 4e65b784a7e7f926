/* own_name: derives a founder's name from its entry in --join. Pure. */
#pragma once

#include "server/joining/own_address.h"

/* Returns the name or host in this member's own entry, or NULL if no entry identifies it. The result points into
 * `options`. Of the facts, it uses only `names` and `is_local`. */
const char *own_name_find(const options_t *options, const own_facts_t *facts);
