#include "server/process/memory_shell.h"

#include <malloc.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include "actors/runtime/libc/exhaustion_shell.h"
#include "base/memory/memory_shares.h"
#include "messages/limits.h"
#include "server/options/cgroup.h"
#include "server/options/options_shell.h"
#include "server/process/resident_shell.h"

enum {
    /* Larger blocks are unmapped when they are freed, so each use pays for page faults. WAL batches should not. */
    OWN_MAPPING_BYTES = LIMIT_WAL_BATCH_BYTES,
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
    const options_t *options;
    log_t *log;
} memory_task_t;

static _Atomic size_t socket_bytes;
static _Atomic size_t untrimmable_bytes; /* the excess after the last trim */
static bool has_missed_file;             /* only the task's thread uses it */

/* Returns the resident memory that is not allocated, beyond what the budget's reserve covers. The reserve is a quarter
 * of the limit. Most of it must stay free for the applier and the kernel, which cannot use the gaps in the heaps. */
static size_t excess_bytes(const memory_budget_t *budget)
{
    int64_t excess = resident_bytes() - atomic_load(&budget->allocated) -
                     (int64_t)budget->limit / SHARE_FRAGMENTATION;
    return excess > 0 && EXHAUSTION_IS_ACTIVE ? (size_t)excess : 0;
}

/* A thread cannot use what is free in the heaps of the other threads. A thread that allocates quickly calls
 * this itself, because a timer would be too late. */
static void settle_excess(void)
{
    memory_budget_t *budget = exhaustion_budget();
    size_t excess = excess_bytes(budget);
    if (excess > untrimmable_bytes + budget->limit / SHARE_TRIM_STEP) {
        malloc_trim(0);
        resident_refresh();
        untrimmable_bytes = excess = excess_bytes(budget);
    }
    atomic_store(&budget->overhead, excess + socket_bytes);
}

static void trim_after_growth(memory_task_t *self)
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

/* ulimit -d counts each heap at its largest size, even after a trim, and each stack in full. */
static bool is_data_limited(size_t limit)
{
    struct rlimit data;
    return getrlimit(RLIMIT_DATA, &data) == 0 && data.rlim_cur / 2 < limit;
}

/* By default glibc raises both thresholds after a large block is freed, and then keeps up to 64 MiB at the top of each
 * heap, where malloc_trim does not look. */
static void set_thresholds(const memory_budget_t *budget)
{
    size_t divisor = is_data_limited(budget->limit) ? SHARE_OWN_MAPPING_RLIMIT : SHARE_OWN_MAPPING;
    int own_mapping_bytes = (int)memory_fraction(budget, divisor, OWN_MAPPING_BYTES);
    mallopt(M_MMAP_THRESHOLD, own_mapping_bytes);
    mallopt(M_TRIM_THRESHOLD, 2 * own_mapping_bytes);
}

/* Notes if a file exists but cannot be read, as when clients have taken all descriptors. */
static char *read_limit_file(const char *path, buf_t *content)
{
    char *error = options_read_file(path, content);
    has_missed_file = has_missed_file || (error && access(path, R_OK) == 0);
    return error;
}

/* A file that could not be read may hold the lowest limit, so the budget is then not raised. */
static void follow_limit(const memory_task_t *self)
{
    memory_budget_t *budget = exhaustion_budget();
    has_missed_file = false;
    memory_limit_t limit = options_memory_limit(self->options, read_limit_file);
    if (limit.budget_bytes == budget->limit ||
        (limit.budget_bytes > budget->limit && has_missed_file)) {
        return;
    }
    if (self->options->derives_response_bytes) {
        budget->response_bytes = options_default_response_bytes(self->options, limit.bytes);
    }
    budget->limit = limit.budget_bytes;
    set_thresholds(budget);
    options_log_memory_limit(self->options, limit, self->log);
}

static void check_every_second(void *context)
{
    memory_task_t *self = context;
    follow_limit(self);
    resident_refresh();
    if (self->seconds++ % TRIM_INTERVAL_S == 0) {
        trim_after_growth(self);
    }
    /* Counted in full, the unread requests in socket buffers could keep the member from ever reading them. */
    const memory_budget_t *budget = exhaustion_budget();
    bool is_busy = memory_used(budget) > budget->limit / SHARE_BUSY;
    socket_bytes = is_busy ? memory_fraction(budget, SHARE_SOCKET_BUFFERS,
                                             cgroup_socket_bytes(options_read_file))
                           : 0;
    untrimmable_bytes = 0;
    settle_excess();
}

void memory_shell_configure(size_t limit)
{
    resident_init();
    exhaustion_set_limit(limit, settle_excess);
    set_thresholds(exhaustion_budget());
    if (!is_data_limited(limit)) {
        if (limit / BYTES_PER_HEAP < HEAPS_MAX) {
            mallopt(M_ARENA_MAX, (int)(limit / BYTES_PER_HEAP));
        }
        return;
    }
    mallopt(M_ARENA_MAX, 1);
    pthread_attr_t attributes;
    pthread_attr_init(&attributes);
    pthread_attr_setstacksize(&attributes, STACK_BYTES);
    pthread_setattr_default_np(&attributes);
    pthread_attr_destroy(&attributes);
}

periodic_task_t *memory_shell_start(const options_t *options, log_t *log)
{
    static memory_task_t task;
    task = (memory_task_t){.options = options, .log = log};
    return periodic_task_new("memory-trim", 1, check_every_second, &task);
}
