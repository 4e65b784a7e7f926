/* ignored_input: warns about input that put and txn drop or take literally, as etcdctl does. The warnings do not show
 * values, which may be secrets. Reads files. */
#pragma once

#include "cli/cli.h"

/* `args` are those of a valid put. `reads_file` is set if the value @FILE stands for the file's content. */
void ignored_input_warn_put(const cli_t *cli, const strings_t *args, bool reads_file);
/* Call it before printing the response, because a script may send more input when it sees that. */
void ignored_input_warn_txn(const cli_t *cli, const Etcdserverpb__TxnRequest *txn);
