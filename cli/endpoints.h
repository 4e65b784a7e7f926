/* endpoints: normalises lists of endpoints from flags and variables. Pure. */
#pragma once

#include "cli/cli.h"

/* Splits and trims the items as messages/endpoint_list.h describes, leaving one endpoint per item. */
void endpoints_normalize(strings_t *list);
/* Fills in --endpoints and --native-endpoints, where they were not given: from QUORAL_ENDPOINTS and
 * QUORAL_NATIVE_ENDPOINTS, or else from the credentials file. Also normalizes --endpoints. */
void endpoints_apply_defaults(cli_t *cli);
