#include "client/native/api/client_fork_shell.h"

#include <pthread.h>
#include <stdlib.h>

#include "client/native/calls/client_refusal_shell.h"
#include "client/native/calls/client_request.h"

#define REASON                                                                                     \
    "a client and its objects cannot be used after fork(); create a new client in the child "      \
    "process"

static unsigned forks; /* changes only while the process has a single thread */

static void count_fork(void)
{
    forks++;
}

static void start_counting(void)
{
    if (pthread_atfork(NULL, NULL, count_fork) != 0) {
        abort(); /* out of memory */
    }
}

unsigned client_fork_count(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, start_counting);
    return forks;
}

bool client_has_forked_since(unsigned fork_count)
{
    if (fork_count != forks) {
        client_refuse(REASON);
    }
    return fork_count != forks;
}

quoral_result_t *client_inherited_call(void)
{
    return client_result_failed(QUORAL_FAILED_PRECONDITION, slice_str("quoral: " REASON), false);
}
