/* endpoints: chooses and normalizes lists of endpoints. Pure, except for the last two functions. */
#pragma once

#include "cli/cli.h"

/* Splits and trims the items as messages/endpoint_list.h describes, leaving one endpoint per item. */
void endpoints_normalize(strings_t *list);
/* Adds each TCP port of the endpoints to `ports` once. */
void endpoints_list_ports(const strings_t *list, strings_t *ports);
/* Returns whether the URL leads to a member only on its own machine. */
bool endpoints_is_local(const char *url);
/* Returns the member's best client URL, or NULL if it has not announced one yet. */
const char *endpoints_choose_url(const Etcdserverpb__Member *member);
/* Returns NULL, or an error that the caller frees if two variables choose different endpoints or credentials. */
char *endpoints_check_variables(const cli_t *cli) __attribute__((warn_unused_result));
/* Fills in --endpoints and --native-endpoints, where they were not given: from QUORAL_ENDPOINTS and
 * QUORAL_NATIVE_ENDPOINTS, from the member on this machine (cli/local_member.h), or else from the credentials file.
 * Also normalizes --endpoints. Returns 0, or prints the error and returns an exit code. */
int endpoints_apply_defaults(cli_t *cli);
