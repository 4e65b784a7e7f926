/* login: a password typed at a terminal. */
#include <pty.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <termios.h>
#include <unistd.h>

#include "cli/login.h"
#include "tests/support/test.h"

static bool shows_typing(int terminal)
{
    struct termios state;
    assert_int_equal(tcgetattr(terminal, &state), 0);
    return state.c_lflag & ECHO;
}

/* Prompts in a child process on a new terminal, and types `typed`. Returns the child's wait status. */
static int ask(const char *typed, int *terminal)
{
    char question[2] = "";
    pid_t child = forkpty(terminal, NULL, NULL, NULL);
    if (child == 0) {
        (void)signal(SIGINT, SIG_DFL); /* a shell starts background jobs with it ignored */
        cli_t cli = {.in = stdin, .out = stdout, .err = stderr};
        char *line = NULL;
        _exit(login_prompt(&cli, "?", &line) == 0 && line && strcmp(line, "secret") == 0 ? 7 : 1);
    }
    assert_true(child > 0);
    assert_int_equal(read(*terminal, question, 1), 1);
    while (shows_typing(*terminal)) { /* earlier input is discarded */
        usleep(1000);
    }
    assert_int_equal(write(*terminal, typed, strlen(typed)), strlen(typed));
    int status = 0;
    assert_int_equal(waitpid(child, &status, 0), child);
    return status;
}

TEST(a_password_is_not_shown)
{
    int terminal = -1;
    char shown[100] = "";
    int status = ask("secret\n", &terminal);
    assert_true(WIFEXITED(status) && WEXITSTATUS(status) == 7);
    (void)!read(terminal, shown, sizeof shown - 1);
    assert_null(strstr(shown, "secret"));
    close(terminal);
}

/* Echo must be restored, or the shell would not show what the user types. */
TEST(an_interrupted_prompt_restores_echo)
{
    int terminal = -1;
    int status = ask("sec\x03", &terminal);
    assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGINT);
    assert_true(shows_typing(terminal));
    close(terminal);
}
