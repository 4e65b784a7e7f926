#include "server/memory_shell.h"

#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "actors/runtime/libc/exhaustion_shell.h"

enum {
    OWN_MAPPING_BYTES = 4 << 20, /* larger blocks are unmapped when they are freed */
    INTERVAL_S = 5,
    GROWTH_BYTES = 16 << 20, /* less is not worth the page faults that follow a trim */
    TRIMS_AFTER_GROWTH = 12  /* memory is often freed well after it was allocated */
};

typedef struct {
    long trimmed_bytes; /* resident after the last trim */
    int trims_left;
} trim_state_t;

/* Resident memory without mapped files; 0 if it cannot be read. */
static long resident_bytes(void)
{
    char text[128] = "";
    FILE *file = fopen("/proc/self/statm", "re");
    if (!file) {
        return 0;
    }
    char *at = fgets(text, sizeof text, file) ? text : text + sizeof text - 1;
    fclose(file);
    (void)strtol(at, &at, 10); /* the virtual size */
    long resident = strtol(at, &at, 10);
    long shared = strtol(at, &at, 10);
    return (resident - shared) * sysconf(_SC_PAGESIZE);
}

static void trim_after_growth(void *context)
{
    trim_state_t *self = context;
    if (resident_bytes() > self->trimmed_bytes + GROWTH_BYTES) {
        self->trims_left = TRIMS_AFTER_GROWTH;
    }
    if (self->trims_left > 0) {
        self->trims_left--;
        malloc_trim(0);
        self->trimmed_bytes = resident_bytes();
    }
}

/* By default glibc raises both thresholds after a large block is freed, and then keeps up to 64 MiB at the top of each
 * thread's heap, where malloc_trim does not look. */
void memory_shell_configure(size_t limit)
{
    memory_budget_t *budget = exhaustion_budget();
    budget->limit = limit;
    int own_mapping_bytes = (int)memory_fraction(budget, 1024, OWN_MAPPING_BYTES);
    mallopt(M_MMAP_THRESHOLD, own_mapping_bytes);
    mallopt(M_TRIM_THRESHOLD, 2 * own_mapping_bytes);
}

periodic_task_t *memory_shell_start(void)
{
    static trim_state_t trim;
    return periodic_task_new("memory-trim", INTERVAL_S, trim_after_growth, &trim);
}
