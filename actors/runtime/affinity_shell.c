#include "actors/runtime/affinity_shell.h"

#include <dirent.h>
#include <fcntl.h>
#include <inttypes.h>
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "actors/runtime/affinity.h"
#include "base/clock_shell.h"
#include "base/xalloc.h"

/* A look takes 0.1 ms. An idle member has few turns, and looks every few seconds. */
enum { LOOK_TURNS = 256, LOOK_US = 50000, THREADS_MAX = 24 };
/* An attempt with many requests in flight costs some of them time: it ends soon. */
enum { ATTEMPT_US = 10000 };

/* libzmq's own, between sockets and actors. */
#define IO_THREADS "ZMQbg/IO/"

struct affinity_shell {
    cpu_set_t all;
    _Atomic uint64_t turns;
    _Atomic uint64_t look_us; /* not before */
    pthread_mutex_t lock;     /* of what follows */
    pid_t threads[THREADS_MAX];
    bool is_moved[THREADS_MAX]; /* to the core in `one` */
    size_t count;
    cpu_set_t one;
    bool has_io;
    affinity_t state;
    uint64_t looked_us, ran_ns, waited_ns;
};

/* ---- what the kernel says ---- */

static bool read_text(const char *path, char *text, size_t size)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    ssize_t len = read(fd, text, size - 1);
    close(fd);
    text[len > 0 ? len : 0] = '\0';
    return len > 0;
}

/* In nanoseconds: on a core, and waiting for one. */
static bool read_times(pid_t thread, uint64_t *ran, uint64_t *waited)
{
    char path[64];
    char text[96];
    snprintf(path, sizeof path, "/proc/self/task/%d/schedstat", (int)thread);
    return read_text(path, text, sizeof text) &&
           sscanf(text, "%" SCNu64 " %" SCNu64, ran, waited) == 2;
}

/* ---- the threads ---- */

static void add(affinity_shell_t *self, pid_t thread)
{
    if (self->count < THREADS_MAX) {
        self->threads[self->count++] = thread;
    }
}

/* They have begun with the first socket, before any actor's turn. */
static void add_io_threads(affinity_shell_t *self)
{
    self->has_io = true;
    DIR *tasks = opendir("/proc/self/task");
    const struct dirent *entry = NULL;
    while (tasks && (entry = readdir(tasks))) {
        char path[300];
        char name[32];
        snprintf(path, sizeof path, "/proc/self/task/%s/comm", entry->d_name);
        if (entry->d_name[0] != '.' && read_text(path, name, sizeof name) &&
            strncmp(name, IO_THREADS, strlen(IO_THREADS)) == 0) {
            add(self, (pid_t)strtol(entry->d_name, NULL, 10));
        }
    }
    if (tasks) {
        closedir(tasks);
    }
}

static bool has_cores(pid_t thread, const cpu_set_t *cores)
{
    cpu_set_t now;
    return sched_getaffinity(thread, sizeof now, &now) == 0 && CPU_EQUAL(&now, cores);
}

/* A thread that was moved from outside, before or meanwhile, stays where it was put. */
static void place(affinity_shell_t *self, bool is_together)
{
    int core = sched_getcpu();
    if (is_together) {
        CPU_ZERO(&self->one);
        CPU_SET((size_t)(core < 0 ? 0 : core), &self->one);
    }
    const cpu_set_t *from = is_together ? &self->all : &self->one;
    const cpu_set_t *to = is_together ? &self->one : &self->all;
    for (size_t i = 0; i < self->count; i++) {
        pid_t thread = self->threads[i];
        bool moves = (is_together ? core >= 0 : self->is_moved[i]) && has_cores(thread, from) &&
                     sched_setaffinity(thread, sizeof *to, to) == 0;
        self->is_moved[i] = moves && is_together;
    }
}

/* ---- looking ---- */

/* The counters of a thread that has ended are missing: then there is nothing to compare. */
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
                              .elapsed_us = now_us - self->looked_us,
                              .ran_us = (ran - self->ran_ns) / 1000,
                              .waited_us = (waited - self->waited_ns) / 1000};
    bool is_first = self->looked_us == 0;
    self->looked_us = now_us;
    self->ran_ns = ran;
    self->waited_ns = waited;
    return !is_first;
}

/* True = they have moved. */
static bool look(affinity_shell_t *self, uint64_t now_us)
{
    if (!self->has_io) {
        add_io_threads(self);
    }
    affinity_load_t load;
    bool has_changed = measure(self, now_us, &load) && affinity_decide(&self->state, &load);
    if (has_changed) {
        place(self, self->state.is_together);
    }
    return has_changed;
}

void affinity_shell_turn(affinity_shell_t *self, uint64_t now_us)
{
    if (!self ||
        atomic_fetch_add_explicit(&self->turns, 1, memory_order_relaxed) % LOOK_TURNS != 0 ||
        now_us < atomic_load_explicit(&self->look_us, memory_order_relaxed) ||
        pthread_mutex_trylock(&self->lock) != 0) {
        return;
    }
    bool is_attempt = look(self, now_us) && self->state.is_together;
    atomic_store_explicit(&self->look_us, now_us + (is_attempt ? ATTEMPT_US : LOOK_US),
                          memory_order_relaxed);
    pthread_mutex_unlock(&self->lock);
}

/* ---- life ---- */

affinity_shell_t *affinity_shell_new(void)
{
    cpu_set_t all;
    uint64_t ran = 0;
    uint64_t waited = 0;
    pthread_attr_t attributes;
    /* If a seccomp filter refuses sched_setaffinity, no thread can be created with the attributes below. */
    if (sched_getaffinity(0, sizeof all, &all) < 0 || CPU_COUNT(&all) < 2 ||
        sched_setaffinity(0, sizeof all, &all) < 0 || !read_times(getpid(), &ran, &waited) ||
        pthread_attr_init(&attributes) != 0) {
        return NULL;
    }
    int rc = pthread_attr_setaffinity_np(&attributes, sizeof all, &all);
    rc = rc ? rc : pthread_setattr_default_np(&attributes);
    pthread_attr_destroy(&attributes);
    if (rc) {
        return NULL;
    }
    affinity_shell_t *self = xcalloc(1, sizeof *self);
    self->all = all;
    pthread_mutex_init(&self->lock, NULL);
    return self;
}

void affinity_shell_destroy(affinity_shell_t **self_p)
{
    affinity_shell_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        pthread_mutex_destroy(&self->lock);
        free(self);
    }
}

void affinity_shell_join(affinity_shell_t *self)
{
    if (self) {
        pthread_mutex_lock(&self->lock);
        add(self, gettid());
        pthread_mutex_unlock(&self->lock);
    }
}

void affinity_shell_place(affinity_shell_t *self, bool is_together)
{
    pthread_mutex_lock(&self->lock);
    place(self, is_together);
    pthread_mutex_unlock(&self->lock);
}
