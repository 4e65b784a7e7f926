/* damage_restart: Linux refuses to create threads during exec, and that failure must not end the process. */
#include "server/process/damage_restart_shell.h"

#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tests/support/test.h"

enum { ROUNDS = 60, EXIT_USAGE = 2, EXIT_NO_THREAD = 42 };

static atomic_bool is_creating;

static void *do_nothing(void *unused)
{
    return unused;
}

static void *create_threads(void *unused)
{
    for (pthread_t thread; pthread_create(&thread, NULL, do_nothing, unused) == 0;) {
        pthread_join(thread, NULL);
        atomic_store(&is_creating, true);
    }
    damage_restart_await();
    _exit(EXIT_NO_THREAD);
}

/* The next process is this program with a test name that does not exist. */
static void restart(void)
{
    static char program[] = "test_damage_restart", pattern[] = "no_such_test";
    static char *argv[] = {program, pattern, NULL};
    close(STDERR_FILENO);
    damage_restart_init(argv);
    damage_restart_enable(".");
    pthread_t thread;
    pthread_create(&thread, NULL, create_threads, NULL);
    while (!atomic_load(&is_creating)) {
        sched_yield();
    }
    damage_restart(DAMAGE_NONE);
    _exit(EXIT_USAGE); /* an emulator may be unable to execute the program */
}

TEST(a_thread_that_cannot_be_created_during_the_restart_does_not_prevent_it)
{
    for (int i = 0; i < ROUNDS; i++) {
        pid_t child = fork();
        if (child == 0) {
            restart();
        }
        int status = -1;
        assert_int_equal(waitpid(child, &status, 0), child);
        assert_true(WIFEXITED(status));
        assert_int_equal(WEXITSTATUS(status), EXIT_USAGE);
    }
}
