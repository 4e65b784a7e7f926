/* client_signals_shell: listeners in a forked child. tests/integration/services/test_sockets.py tests the rest. */
#include <semaphore.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client/native/workers/client_signals_shell.h"
#include "tests/support/test.h"

/* Neither sanitizers nor qemu-user support threads and signals in the child of a process with threads. */
#if defined(__SANITIZE_THREAD__) || defined(__SANITIZE_ADDRESS__)
#define IS_SANITIZED 1
#elif defined(__has_feature)
#define IS_SANITIZED (__has_feature(thread_sanitizer) || __has_feature(address_sanitizer))
#else
#define IS_SANITIZED 0
#endif

static void post(void *arg)
{
    sem_post(arg);
}

/* Returns the wait status of a child that sends SIGTERM to itself. */
static int status_of_child(bool listens)
{
    pid_t child = fork();
    if (child == 0) {
        sem_t called;
        sem_init(&called, 0, 0);
        client_signal_listener_t own = {.on_signal = post, .arg = &called};
        bool is_listening = listens && client_signals_add(&own);
        raise(SIGTERM);
        while (is_listening && sem_wait(&called) != 0) {
        }
        _exit(0);
    }
    int status = -1;
    assert_int_equal(waitpid(child, &status, 0), child);
    return status;
}

TEST(a_forked_child_handles_signals_only_if_it_has_a_listener_of_its_own)
{
    if (IS_SANITIZED || getenv("QUORAL_QEMU")) {
        skip();
    }
    sem_t called;
    sem_init(&called, 0, 0);
    client_signal_listener_t parent = {.on_signal = post, .arg = &called};
    assert_true(client_signals_add(&parent));
    int status = status_of_child(false);
    assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGTERM);
    assert_int_equal(status_of_child(true), 0);
    client_signals_remove(&parent);
    assert_int_equal(sem_trywait(&called), -1);
}

static void ignore(int number)
{
    (void)number;
}

TEST(a_forked_child_has_the_earlier_handlers_and_may_remove_an_inherited_listener)
{
    struct sigaction before;
    sigaction(SIGTERM, &(struct sigaction){.sa_handler = ignore}, &before);
    sem_t called;
    sem_init(&called, 0, 0);
    client_signal_listener_t parent = {.on_signal = post, .arg = &called};
    assert_true(client_signals_add(&parent));
    pid_t child = fork();
    if (child == 0) {
        struct sigaction found;
        sigaction(SIGTERM, NULL, &found);
        if (found.sa_handler != ignore) {
            _exit(1);
        }
        client_signals_remove(&parent);
        _exit(0);
    }
    int status = -1;
    assert_int_equal(waitpid(child, &status, 0), child);
    client_signals_remove(&parent);
    sigaction(SIGTERM, &before, NULL);
    assert_int_equal(status, 0);
}
