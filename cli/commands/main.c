/* quoralctl: the command line tool. All of it is in cli_run, so that tests can call it. */
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#include "base/containers/hash_shell.h"
#include "cli/commands/commands.h"

int main(int argc, char **argv)
{
    hash_set_random_key();
    /* Who ignores it, and leaves that to the programs that it starts, would keep them from hearing of their own. */
    (void)signal(SIGCHLD, SIG_DFL);
    return cli_run(argv, (size_t)argc, environ, stdin, stdout, stderr);
}
