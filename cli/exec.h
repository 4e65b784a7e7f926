/* exec: runs the commands that watch and lock are given. Starts processes. */
#pragma once

#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/types.h>

#include "cli/flags.h"
#include "etcd/kv.pb-c.h"

/* Waits for the command. 0: it succeeded; 1: it did not, which is said on `err`. */
int exec_event(const strings_t *command, int64_t revision, const Mvccpb__Event *event,
               char *const *env, FILE *err) __attribute__((warn_unused_result));

enum { EXEC_OUR_GROUP = -1, EXEC_OWN_GROUP = 0 };
typedef enum { EXEC_NO_INPUT, EXEC_OUR_INPUT } exec_input_t;
/* Starts a command with more variables in its environment, and does not wait. `mask`: the signals that it blocks.
 * `group`: the process group that it joins, so that Ctrl-C is not for it, and that it can be ended with its children.
 * NULL, or a fresh text of why it has not started, as Go words it. */
char *exec_start(char *const *argv, char *const *env, char *const *variables, size_t n,
                 const sigset_t *mask, pid_t group, exec_input_t input, pid_t *pid_p)
    __attribute__((warn_unused_result));
/* How it has ended, as Go words it; a fresh text. */
char *exec_status_text(int status);
