/* quoralutl: the offline tool for snapshots and data directories. The logic is in utl_run, so that tests can call
 * it. */
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#include "base/containers/hash_shell.h"
#include "cli/utl/utl.h"

/* Files are memory-mapped, so a read error arrives as SIGBUS. */
static void explain_bus_error(int number)
{
    static const char text[] = "Error: cannot read a file to its end: the disk is failing, or the "
                               "file was truncated while it was being read\n";
    (void)number;
    ssize_t written = write(STDERR_FILENO, text, sizeof text - 1);
    (void)written;
    _exit(EXIT_ERROR);
}

int main(int argc, char **argv)
{
    hash_set_random_key();
    const struct sigaction action = {.sa_handler = explain_bus_error};
    (void)sigaction(SIGBUS, &action, NULL);
    return utl_run(argv, (size_t)argc, environ, stdout, stderr);
}
