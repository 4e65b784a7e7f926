#include "client/native/workers/client_signals_shell.h"

#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <unistd.h>

#include "client/native/client_thread_shell.h"

enum { SIGNALS_N = 2, HANDLED_MAX = 2 };
static const int signals[SIGNALS_N] = {SIGTERM, SIGINT};

/* Serializes adding and removing, which start and join the thread. The thread never takes it. */
static pthread_mutex_t setup_lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_t thread;
static struct sigaction earlier[SIGNALS_N];
static bool expects_sigterm; /* its handler was installed, and no replacement has been reported */
static pthread_once_t prepared = PTHREAD_ONCE_INIT;

static pthread_mutex_t listeners_lock = PTHREAD_MUTEX_INITIALIZER;
static LIST_HEAD(, client_signal_listener) listeners;
static bool has_notified;

/* Shared with the handler. The semaphore is never destroyed, because a handler may still run on another thread. */
static sem_t arrivals;
static atomic_int last_signal;
static atomic_int owner_pid;
static atomic_uint handled_n;

static void handle_signal(int number)
{
    int saved = errno;
    if (getpid() == owner_pid && handled_n++ < HANDLED_MAX) {
        last_signal = number;
        sem_post(&arrivals);
    } else {
        /* Neither a stuck worker nor a child that has yet to run reset_child may be immune to the signal. */
        sigaction(number, &earlier[number == signals[0] ? 0 : 1], NULL);
        raise(number);
    }
    errno = saved;
}

static void *notify_listeners(void *arg)
{
    for (bool has_listeners = true; has_listeners;) {
        if (sem_wait(&arrivals) != 0) {
            continue;
        }
        pthread_mutex_lock(&listeners_lock);
        client_signal_listener_t *one = NULL;
        LIST_FOREACH (one, &listeners, link) {
            one->on_signal(one->arg);
        }
        has_listeners = !LIST_EMPTY(&listeners);
        has_notified = has_listeners;
        pthread_mutex_unlock(&listeners_lock);
    }
    return arg;
}

static bool is_handled(int number)
{
    struct sigaction current;
    sigaction(number, NULL, &current);
    return current.sa_handler == handle_signal;
}

/* Restores the earlier action of signals[i]. Returns false if the application has replaced the library's handler. */
static bool restore(size_t i)
{
    return is_handled(signals[i]) && sigaction(signals[i], &earlier[i], NULL) == 0;
}

/* Runs in the child of a fork, which has neither the thread nor those that may have held the locks. */
static void reset_child(void)
{
    for (size_t i = 0; i < SIGNALS_N; i++) {
        restore(i);
    }
    pthread_mutex_init(&setup_lock, NULL);
    pthread_mutex_init(&listeners_lock, NULL);
    sem_init(&arrivals, 0, 0);
    LIST_INIT(&listeners);
}

static void prepare(void)
{
    sem_init(&arrivals, 0, 0);
    pthread_atfork(NULL, NULL, reset_child);
}

static bool install(void)
{
    while (sem_trywait(&arrivals) == 0) {
    }
    last_signal = 0;
    handled_n = 0;
    has_notified = false;
    owner_pid = getpid();
    bool is_started = client_thread_start(&thread, notify_listeners, NULL) == 0;
    struct sigaction action = {.sa_handler = handle_signal, .sa_flags = SA_RESTART};
    for (size_t i = 0; i < SIGNALS_N && is_started; i++) {
        struct sigaction current;
        sigaction(signals[i], NULL, &current);
        if (current.sa_handler != SIG_IGN && current.sa_handler != handle_signal) {
            earlier[i] = current;
            sigaction(signals[i], &action, NULL);
        }
    }
    expects_sigterm = is_handled(SIGTERM);
    return is_started;
}

/* Returns the signal that an earlier handler has yet to receive, or 0. The default action is not taken: the drain was
 * the response to the signal, and the application should exit normally. */
static int uninstall(void)
{
    expects_sigterm = false;
    int owed = 0;
    for (size_t i = 0; i < SIGNALS_N; i++) {
        if (restore(i) && last_signal == signals[i] && earlier[i].sa_handler != SIG_DFL) {
            owed = signals[i];
        }
    }
    sem_post(&arrivals);
    pthread_join(thread, NULL);
    return owed;
}

bool client_signals_add(client_signal_listener_t *listener)
{
    pthread_once(&prepared, prepare);
    listener->pid = getpid();
    pthread_mutex_lock(&setup_lock);
    pthread_mutex_lock(&listeners_lock);
    bool is_installed = !LIST_EMPTY(&listeners) || install();
    if (is_installed) {
        LIST_INSERT_HEAD(&listeners, listener, link);
    }
    if (has_notified) {
        listener->on_signal(listener->arg);
    }
    pthread_mutex_unlock(&listeners_lock);
    pthread_mutex_unlock(&setup_lock);
    return is_installed;
}

void client_signals_remove(client_signal_listener_t *listener)
{
    if (listener->pid != getpid()) {
        return;
    }
    pthread_mutex_lock(&setup_lock);
    pthread_mutex_lock(&listeners_lock);
    LIST_REMOVE(listener, link);
    bool was_last = LIST_EMPTY(&listeners);
    pthread_mutex_unlock(&listeners_lock);
    int owed = was_last ? uninstall() : 0;
    pthread_mutex_unlock(&setup_lock);
    if (owed) {
        kill(getpid(), owed);
    }
}

bool client_signals_note_replacement(void)
{
    /* Waiting could deadlock, because the holder may call a listener that needs the caller's lock. */
    if (pthread_mutex_trylock(&setup_lock) != 0) {
        return false;
    }
    bool is_replaced = expects_sigterm && !is_handled(SIGTERM) && handled_n == 0;
    expects_sigterm = expects_sigterm && !is_replaced;
    pthread_mutex_unlock(&setup_lock);
    return is_replaced;
}
