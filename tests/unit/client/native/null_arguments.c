/* Calls every function of quoral.h with each pointer NULL in turn, using the list that null_arguments.py generates.
 * Also calls them with objects that were inherited through a fork. Each call must return the documented error without
 * crashing. Each runs in its own process. */
#define _GNU_SOURCE /* NOLINT(bugprone-reserved-identifier) */
#include <dlfcn.h>
#include <pthread.h>
#include <quoral.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>
#include <zmq.h>

enum { SECONDS_MAX = 60 };

/* Runs in the child process of a call. */
static void require(bool is_so, const char *otherwise)
{
    if (!is_so) {
        printf("%s: ", otherwise);
        fflush(stdout);
        _exit(1);
    }
}

static void require_error(bool is_error)
{
    require(is_error, "not the error that quoral.h promises");
}

static bool is_refusal(const quoral_result_t *result)
{
    return quoral_result_code(result) == QUORAL_INVALID_ARGUMENT &&
           strncmp(quoral_result_text(result), "quoral: ", 8) == 0 &&
           !quoral_result_may_have_happened(result);
}

static bool is_forked;

/* Replaces the C library's function. Any mutex may have been locked at the fork, so a child must take none. */
int pthread_mutex_lock(pthread_mutex_t *mutex)
{
    require(!is_forked, "it takes a mutex");
    int (*next)(pthread_mutex_t *) = NULL;
    void *symbol = dlsym(RTLD_NEXT, "pthread_mutex_lock");
    memcpy(&next, &symbol, sizeof next);
    return next(mutex);
}

/* Returns only in the child. The parent exits with the child's verdict. */
static void continue_in_child(void)
{
    pid_t child = fork();
    if (child == 0) {
        alarm(SECONDS_MAX);
        is_forked = true;
        return;
    }
    int status = 0;
    require(child > 0 && waitpid(child, &status, 0) == child, "cannot fork");
    _exit(status != 0);
}

static void require_fork_reason(const char *text)
{
    require(strstr(text, "cannot be used after fork()") != NULL, "it does not report the reason");
}

static void require_fork_result(const quoral_result_t *result)
{
    require_error(quoral_result_code(result) == QUORAL_FAILED_PRECONDITION &&
                  !quoral_result_may_have_happened(result));
    require_fork_reason(quoral_result_text(result));
}

/* The expected return values. */
#define FORK_RESULT(call) require_fork_result(call)
#define NOTHING(call)        (call)
#define ANYTHING(call)       ((void)!(call))
#define REFUSAL(call)        require_error(is_refusal(call))
#define TEXT(call)           require_error((call) != NULL)
#define THIS(expected, call) require_error((call) == (expected))
#define ZERO(type, call)                                                                           \
    do {                                                                                           \
        type got = call;                                                                           \
        type zero;                                                                                 \
        memset(&zero, 0, sizeof zero);                                                             \
        require_error(memcmp(&got, &zero, sizeof got) == 0);                                       \
    } while (0)

static void on_shard(void *arg, quoral_shards_t *shards, quoral_shard_event_t event, uint32_t shard,
                     int64_t token)
{
    (void)arg, (void)shards, (void)event, (void)shard, (void)token;
}

static void handler(void *arg, const quoral_bytes_t *frames, size_t frames_n,
                    quoral_answer_t *answer)
{
    (void)arg, (void)frames, (void)frames_n, (void)answer;
}

static void *new_socket(void)
{
    return zmq_socket(zmq_ctx_new(), ZMQ_PULL);
}

#include "null_arguments_calls.h"

int main(void)
{
    size_t count = sizeof names / sizeof *names;
    size_t failed = 0;
    for (size_t i = 0; i < count; i++) {
        pid_t child = fork();
        if (child == 0) {
            alarm(SECONDS_MAX);
            make_call(i);
            _exit(0);
        }
        int status = 0;
        if (child < 0 || waitpid(child, &status, 0) != child) {
            perror("a process for a call");
            return 1;
        }
        if (status != 0) {
            failed++;
            printf("%s: %s\n", names[i],
                   WIFSIGNALED(status) ? strsignal(WTERMSIG(status)) : "failed");
            fflush(stdout);
        }
    }
    printf("%zu calls, %zu failed\n", count, failed);
    return failed > 0;
}
