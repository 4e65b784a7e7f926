#include "actors/runtime/libc/affinity_shell.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "actors/runtime/libc/affinity.h"
#include "base/xalloc.h"
#include "messages/limits.h"

enum {
    /* A sample takes 0.1 ms, so it needs both this many turns and this much time. An idle member has few turns, and
     * samples every few seconds. */
    SAMPLE_TURNS = 256,
    SAMPLE_US = 50000,
    TRIAL_US =
        10000, /* the first sample after pinning comes sooner, because a wrong trial delays requests */
    FOLLOW_US = 500000, /* between checks of the main thread's mask */
    THREADS_MAX = 24 + LIMIT_GATEWAYS
};

/* The names of libzmq's I/O threads, which requests also pass through. */
#define IO_THREADS "ZMQbg/IO/"

struct affinity_shell {
    _Atomic uint64_t turns;
    _Atomic uint64_t next_sample_us, next_follow_us;
    pthread_mutex_t lock; /* guards the remaining fields */
    cpu_set_t allowed;    /* the main thread's mask at the last check */
    cpu_set_t pinned;     /* the core that was last chosen */
    pid_t threads[THREADS_MAX];
    bool is_pinned[THREADS_MAX];
    size_t count;
    bool has_io_threads;
    affinity_t state;
    uint64_t sampled_us, ran_ns, waited_ns; /* of the previous sample */
};

static atomic_bool has_instance;

/* ---- /proc ---- */

static bool read_thread_file(pid_t thread, const char *name, char *text, size_t size)
{
    char path[64];
    snprintf(path, sizeof path, "/proc/self/task/%d/%s", (int)thread, name);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    ssize_t len = read(fd, text, size - 1);
    close(fd);
    text[len > 0 ? len : 0] = '\0';
    return len > 0;
}

static bool read_times(pid_t thread, uint64_t *ran_ns, uint64_t *waited_ns)
{
    char text[96];
    return read_thread_file(thread, "schedstat", text, sizeof text) &&
           sscanf(text, "%" SCNu64 " %" SCNu64, ran_ns, waited_ns) == 2;
}

/* Returns false if the threads cannot be listed. */
static bool for_each_thread(affinity_shell_t *self,
                            void (*visit)(affinity_shell_t *self, pid_t thread))
{
    DIR *tasks = opendir("/proc/self/task");
    if (!tasks) {
        return false;
    }
    for (const struct dirent *entry; (entry = readdir(tasks)) != NULL;) {
        if (entry->d_name[0] != '.') {
            visit(self, (pid_t)strtol(entry->d_name, NULL, 10));
        }
    }
    closedir(tasks);
    return true;
}

/* ---- masks ---- */

static bool has_mask(pid_t thread, const cpu_set_t *mask)
{
    cpu_set_t current;
    return sched_getaffinity(thread, sizeof current, &current) == 0 && CPU_EQUAL(&current, mask);
}

static bool read_allowed(cpu_set_t *mask)
{
    return sched_getaffinity(getpid(), sizeof *mask, mask) == 0;
}

/* Setting a mask that is already in effect would stop the kernel from widening it when the cpuset grows. */
static void apply_mask(pid_t thread, const cpu_set_t *mask)
{
    if (thread != getpid() && !has_mask(thread, mask)) {
        (void)sched_setaffinity(thread, sizeof *mask, mask);
    }
}

static void apply_allowed(affinity_shell_t *self, pid_t thread)
{
    apply_mask(thread, &self->allowed);
}

/* If the main thread's mask has changed, gives it to all threads. That also unpins them. */
static void follow_main_thread(affinity_shell_t *self)
{
    cpu_set_t previous = self->allowed;
    if (!read_allowed(&self->allowed) || CPU_EQUAL(&previous, &self->allowed) ||
        !for_each_thread(self, apply_allowed)) {
        self->allowed = previous; /* after a failure, the next check tries again */
        return;
    }
    memset(self->is_pinned, 0, sizeof self->is_pinned);
    self->state.is_pinned = false;
}

/* Skips threads that do not have the expected mask, because an operator has moved them. */
static void pin(affinity_shell_t *self, bool is_pinned)
{
    int core = sched_getcpu();
    if (is_pinned) {
        if (core < 0 || !CPU_ISSET((size_t)core, &self->allowed)) {
            return;
        }
        CPU_ZERO(&self->pinned);
        CPU_SET((size_t)core, &self->pinned);
    }
    const cpu_set_t *from = is_pinned ? &self->allowed : &self->pinned;
    const cpu_set_t *to = is_pinned ? &self->pinned : &self->allowed;
    for (size_t i = 0; i < self->count; i++) {
        pid_t thread = self->threads[i];
        bool has_moved = (is_pinned || self->is_pinned[i]) && has_mask(thread, from) &&
                         sched_setaffinity(thread, sizeof *to, to) == 0;
        self->is_pinned[i] = has_moved && is_pinned;
    }
}

void affinity_shell_init_thread(void)
{
    cpu_set_t allowed;
    /* Repeats if the mask changes meanwhile, because this thread may then have undone follow_main_thread(). */
    while (has_instance && read_allowed(&allowed)) {
        apply_mask(gettid(), &allowed);
        if (has_mask(getpid(), &allowed)) {
            break;
        }
    }
}

/* ---- sampling ---- */

static void add_thread(affinity_shell_t *self, pid_t thread)
{
    if (self->count < THREADS_MAX) {
        self->threads[self->count++] = thread;
    }
}

static void add_if_io_thread(affinity_shell_t *self, pid_t thread)
{
    char name[32];
    if (read_thread_file(thread, "comm", name, sizeof name) &&
        strncmp(name, IO_THREADS, strlen(IO_THREADS)) == 0) {
        add_thread(self, thread);
    }
}

/* Returns false if there is nothing to compare: in the first sample, or if a thread has ended. */
static bool measure(affinity_shell_t *self, uint64_t now_us, affinity_load_t *load)
{
    uint64_t ran = 0;
    uint64_t waited = 0;
    for (size_t i = 0; i < self->count; i++) {
        uint64_t thread_ran = 0;
        uint64_t thread_waited = 0;
        if (!read_times(self->threads[i], &thread_ran, &thread_waited)) {
            return false;
        }
        ran += thread_ran;
        waited += thread_waited;
    }
    *load = (affinity_load_t){.now_us = now_us,
                              .elapsed_us = now_us - self->sampled_us,
                              .ran_us = (ran - self->ran_ns) / 1000,
                              .waited_us = (waited - self->waited_ns) / 1000};
    bool is_first = self->sampled_us == 0;
    self->sampled_us = now_us;
    self->ran_ns = ran;
    self->waited_ns = waited;
    return !is_first;
}

static void sample(affinity_shell_t *self, uint64_t now_us)
{
    if (!self->has_io_threads) { /* libzmq starts them with the first socket, before any turn */
        self->has_io_threads = for_each_thread(self, add_if_io_thread);
    }
    affinity_load_t load;
    bool has_changed = CPU_COUNT(&self->allowed) > 1 && measure(self, now_us, &load) &&
                       affinity_decide(&self->state, &load);
    if (has_changed) {
        pin(self, self->state.is_pinned);
    }
    bool is_trial = has_changed && self->state.is_pinned;
    atomic_store_explicit(&self->next_sample_us, now_us + (is_trial ? TRIAL_US : SAMPLE_US),
                          memory_order_relaxed);
}

void affinity_shell_turn(affinity_shell_t *self, uint64_t now_us)
{
    if (!self) {
        return;
    }
    bool samples =
        atomic_fetch_add_explicit(&self->turns, 1, memory_order_relaxed) % SAMPLE_TURNS == 0 &&
        now_us >= atomic_load_explicit(&self->next_sample_us, memory_order_relaxed);
    bool follows =
        samples || now_us >= atomic_load_explicit(&self->next_follow_us, memory_order_relaxed);
    if (!follows || pthread_mutex_trylock(&self->lock) != 0) {
        return;
    }
    atomic_store_explicit(&self->next_follow_us, now_us + FOLLOW_US, memory_order_relaxed);
    follow_main_thread(self);
    if (samples) {
        sample(self, now_us);
    }
    pthread_mutex_unlock(&self->lock);
}

/* ---- lifetime ---- */

/* The kernel rejects an empty mask with EINVAL, so this changes nothing. A seccomp filter returns another error. */
static bool may_set_masks(void)
{
    cpu_set_t empty;
    CPU_ZERO(&empty);
    return sched_setaffinity(0, sizeof empty, &empty) < 0 && errno == EINVAL;
}

affinity_shell_t *affinity_shell_new(void)
{
    cpu_set_t allowed;
    uint64_t ran_ns = 0;
    uint64_t waited_ns = 0;
    /* With one core there is nothing to pin, so the call is not risked: a seccomp filter may kill the process for
     * it. */
    if (!read_allowed(&allowed) || (CPU_COUNT(&allowed) > 1 && !may_set_masks()) ||
        !read_times(getpid(), &ran_ns, &waited_ns)) {
        return NULL;
    }
    affinity_shell_t *self = xcalloc(1, sizeof *self);
    self->allowed = allowed;
    pthread_mutex_init(&self->lock, NULL);
    has_instance = true;
    return self;
}

void affinity_shell_destroy(affinity_shell_t **self_p)
{
    affinity_shell_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        has_instance = false;
        pthread_mutex_destroy(&self->lock);
        free(self);
    }
}

void affinity_shell_join(affinity_shell_t *self)
{
    if (self) {
        pthread_mutex_lock(&self->lock);
        add_thread(self, gettid());
        pthread_mutex_unlock(&self->lock);
    }
}

void affinity_shell_pin(affinity_shell_t *self, bool is_pinned)
{
    if (self) {
        pthread_mutex_lock(&self->lock);
        pin(self, is_pinned);
        pthread_mutex_unlock(&self->lock);
    }
}
