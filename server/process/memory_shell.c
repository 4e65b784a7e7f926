#include "server/process/memory_shell.h"

#include <fcntl.h>
#include <malloc.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include "actors/runtime/libc/exhaustion_shell.h"
#include "server/options/cgroup.h"
#include "server/options/options_shell.h"

enum {
    OWN_MAPPING_BYTES = 4 << 20, /* larger blocks are unmapped when they are freed */
    BYTES_PER_HEAP = 128 << 20,
    HEAPS_MAX = 16, /* from here on, glibc's own limit applies */
    STACK_BYTES = 1 << 20,
    TRIM_INTERVAL_S = 5,
    GROWTH_BYTES = 16 << 20, /* less is not worth the page faults that follow a trim */
    TRIMS_AFTER_GROWTH = 12  /* memory is often freed well after it was allocated */
};

typedef struct {
    int64_t trimmed_bytes; /* resident after the last trim */
    int trims_left;
    unsigned seconds;
} trim_state_t;

static int statm = -1;
static _Atomic size_t socket_bytes;
static _Atomic size_t untrimmable_bytes; /* the excess after the last trim */

/* Resident memory without mapped files; 0 if it cannot be read. It does not allocate. */
static int64_t resident_bytes(void)
{
    char text[128] = "", *at = text;
    if (pread(statm, text, sizeof text - 1, 0) < 0) {
        return 0;
    }
    (void)strtol(at, &at, 10); /* the virtual size */
    int64_t resident = strtol(at, &at, 10);
    int64_t shared = strtol(at, &at, 10);
    return (resident - shared) * sysconf(_SC_PAGESIZE);
}

/* Returns the resident memory that is not allocated, beyond what the budget's reserve covers. */
static size_t excess_bytes(const memory_budget_t *budget)
{
    int64_t excess =
        resident_bytes() - atomic_load(&budget->allocated) - (int64_t)budget->limit / 8;
    return excess > 0 && EXHAUSTION_IS_ACTIVE ? (size_t)excess : 0;
}

/* A thread cannot use what is free in the heaps of the other threads. A thread that allocates quickly calls
 * this itself, because a timer would be too late. */
static void settle_excess(void)
{
    memory_budget_t *budget = exhaustion_budget();
    size_t excess = excess_bytes(budget);
    if (excess > untrimmable_bytes + budget->limit / 64) {
        malloc_trim(0);
        untrimmable_bytes = excess = excess_bytes(budget);
    }
    atomic_store(&budget->overhead, excess + socket_bytes);
}

static void trim_after_growth(trim_state_t *self)
{
    if (resident_bytes() > self->trimmed_bytes + GROWTH_BYTES) {
        self->trims_left = TRIMS_AFTER_GROWTH;
    }
    if (self->trims_left > 0) {
        self->trims_left--;
        malloc_trim(0);
        self->trimmed_bytes = resident_bytes();
    }
}

static void check_every_second(void *context)
{
    trim_state_t *self = context;
    if (self->seconds++ % TRIM_INTERVAL_S == 0) {
        trim_after_growth(self);
    }
    /* Counted in full, the unread requests in socket buffers could keep the member from ever reading them. */
    const memory_budget_t *budget = exhaustion_budget();
    bool is_busy = memory_used(budget) > budget->limit / 4;
    socket_bytes = is_busy ? memory_fraction(budget, 4, cgroup_socket_bytes(options_read_file)) : 0;
    untrimmable_bytes = 0;
    settle_excess();
}

/* By default glibc raises both thresholds after a large block is freed, and then keeps up to 64 MiB at the top of each
 * heap, where malloc_trim does not look. */
static void configure_heaps(size_t count, size_t own_mapping_bytes)
{
    if (count < HEAPS_MAX) {
        mallopt(M_ARENA_MAX, (int)count);
    }
    mallopt(M_MMAP_THRESHOLD, (int)own_mapping_bytes);
    mallopt(M_TRIM_THRESHOLD, 2 * (int)own_mapping_bytes);
}

void memory_shell_configure(size_t limit)
{
    statm = open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
    exhaustion_set_limit(limit, settle_excess);
    const memory_budget_t *budget = exhaustion_budget();
    struct rlimit data;
    if (getrlimit(RLIMIT_DATA, &data) != 0 || data.rlim_cur / 2 >= limit) {
        configure_heaps(limit / BYTES_PER_HEAP, memory_fraction(budget, 128, OWN_MAPPING_BYTES));
        return;
    }
    /* ulimit -d counts each heap at its largest size, even after a trim, and each stack in full. */
    configure_heaps(1, memory_fraction(budget, 1024, OWN_MAPPING_BYTES));
    pthread_attr_t attributes;
    pthread_attr_init(&attributes);
    pthread_attr_setstacksize(&attributes, STACK_BYTES);
    pthread_setattr_default_np(&attributes);
    pthread_attr_destroy(&attributes);
}

periodic_task_t *memory_shell_start(void)
{
    static trim_state_t trim;
    return periodic_task_new("memory-trim", 1, check_every_second, &trim);
}
