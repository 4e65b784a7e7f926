/* bridge_timeout: adds the flags of quoralctl to a pool's timeout, which the library cannot name. Pure. */
#pragma once

#include "client/quoral.h"

/* Returns the result's text with its remedies, which the caller frees, or NULL if it is not a pool's timeout. `setting`
 * names what has set the timeout. */
char *bridge_timeout_explain(const quoral_result_t *result, const char *setting);
