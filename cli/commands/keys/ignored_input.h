/* ignored_input: refuses input that etcdctl's put and txn would drop or take literally. The errors do not show values,
 * which may be secrets. Reads files. Each function returns 0, or prints the error and returns an exit code. */
#pragma once

#include "cli/cli.h"

/* `args` are those of a valid put. `line` is its line in a txn, or NULL. */
int ignored_input_check_put(cli_t *cli, const strings_t *args, const char *line)
    __attribute__((warn_unused_result));
/* Call it after reading the transaction's three parts, and before any write. */
int ignored_input_check_txn(cli_t *cli, const Etcdserverpb__TxnRequest *txn)
    __attribute__((warn_unused_result));
