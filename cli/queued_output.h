/* queued_output: keeps a blocked stderr or stdout, such as a full pipe, from stopping the renewals of a lease. It
 * replaces the streams in cli_t with ones that write through client_log_shell.h. Not pure.
 *
 * Call these before anything copies the stream. The new streams have no file descriptor. program_run closes them. */
#pragma once

#include "cli/cli.h"

/* Replaces cli->err. A second call does nothing. */
void queued_output_errors(cli_t *cli);
/* Replaces cli->out too. The command must print little, or be able to spare lines if a reader falls 1 MiB behind. */
void queued_output_all(cli_t *cli);
