/* curve_keys: the CURVE half of `quoralutl certificates`. All members share one key pair, each client has its own, and
 * a list maps the clients' public keys to their user names. Reads and writes files. */
#pragma once

#include <stdio.h>

#include "cli/flags.h"

/* Creates the keys that are missing in `dir` for these clients, whose directories must exist, and gives every member
 * directory the members' key and the current list. Existing keys are kept: they do not expire, and replacing one would
 * lock out a running client. The exception is a key that an existing list lacks, which counts as revoked. Reports the
 * files on `out`, and changes of access on `err`. Returns NULL, or an error that the caller frees. */
char *curve_keys_update(const char *dir, const strings_t *clients, FILE *out, FILE *err)
    __attribute__((warn_unused_result));
