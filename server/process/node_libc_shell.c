#include "server/process/node_libc_shell.h"

#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include "actors/runtime/libc/assert_shell.h"
#include "actors/runtime/libc/exhaustion_shell.h"
#include "actors/runtime/libc/libc_shell.h"
#include "server/log/fatal_shell.h"
#include "server/process/damage_restart_shell.h"

static void write_log(void *context, log_level_t level, const char *text, const log_field_t *fields)
{
    log_write(context, level, "libc", text, fields);
}

char *node_libc_start(const options_t *options, log_t *log, affinity_shell_t **affinity_p)
{
    libc_cfg_t cfg = {
        .disables_speedups = options->disable_speedups, .log = write_log, .log_context = log};
    return libc_start(&cfg, affinity_p);
}

void assertion_prepare_exit(void)
{
    fatal_exit_soon(128 + SIGABRT); /* the status that a shell reports after abort() */
    fatal_flush();
}

/* Like a crash, this skips the orderly shutdown, which would need memory. The next start replays the log. */
void exhaustion_exit(const char *text, log_field_t detail, const char *remedy)
{
    damage_restart_await(); /* Linux refuses to create threads during exec */
    fatal_exit_soon(EXIT_FAILURE);
    fatal_write(LOG_HERE, text, LOG_FIELDS(detail, log_text("remedy", remedy)));
    _exit(EXIT_FAILURE);
}
