#include "actors/runtime/libc/exhaustion_shell.h"

#include <dlfcn.h>
#include <errno.h>
#include <malloc.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "actors/runtime/libc/affinity_shell.h"
#include "base/memory/memory_shares.h"

static memory_budget_t budget;
static _Atomic(void (*)(void)) growth_hook;
static _Atomic size_t grown_bytes; /* since the hook was last called */
static _Thread_local int64_t unreported_bytes;
static _Thread_local int64_t step_bytes = 64 << 10;

memory_budget_t *exhaustion_budget(void)
{
    return &budget;
}

void exhaustion_set_limit(size_t limit, void (*on_growth)(void))
{
    budget.limit = limit;
    growth_hook = EXHAUSTION_IS_ACTIVE ? on_growth : NULL;
}

static void report(void)
{
    int64_t change = unreported_bytes;
    unreported_bytes = 0;
    atomic_fetch_add_explicit(&budget.allocated, change, memory_order_relaxed);
    if (change > 0 && growth_hook &&
        atomic_fetch_add(&grown_bytes, (size_t)change) + (size_t)change >
            budget.limit / SHARE_GROWTH_STEP) {
        int saved_errno = errno;
        grown_bytes = 0;
        growth_hook();
        errno = saved_errno;
    }
}

/* Each thread reports in steps, so that few allocations write to shared memory. */
static void count_bytes(int64_t change)
{
    unreported_bytes += change;
    if (unreported_bytes >= step_bytes || unreported_bytes <= -step_bytes) {
        report();
    }
}

#if !EXHAUSTION_IS_ACTIVE

/* From <sanitizer/allocator_interface.h>, which gcc does not install. */
int __sanitizer_install_malloc_and_free_hooks(void (*on_malloc)(const volatile void *, size_t),
                                              void (*on_free)(const volatile void *));
int __sanitizer_get_ownership(const volatile void *memory);
size_t __sanitizer_get_allocated_size(const volatile void *memory);

static void count_malloc(const volatile void *memory, size_t size)
{
    count_bytes(memory ? (int64_t)size : 0);
}

static void count_free(const volatile void *memory)
{
    if (__sanitizer_get_ownership(memory)) {
        count_bytes(-(int64_t)__sanitizer_get_allocated_size(memory));
    }
}

void exhaustion_init(void)
{
    (void)__sanitizer_install_malloc_and_free_hooks(count_malloc, count_free);
}

#else

/* The definitions that those in this file hide. Written only while the process has a single thread. */
static struct {
    void *(*malloc)(size_t size);
    void (*free)(void *memory);
    void *(*calloc)(size_t count, size_t size);
    void *(*realloc)(void *old, size_t size);
    void *(*aligned_alloc)(size_t alignment, size_t size);
    void *(*memalign)(size_t alignment, size_t size);
    int (*posix_memalign)(void **memory_p, size_t alignment, size_t size);
    void *(*mmap64)(void *address, size_t len, int protection, int flags, int fd, off64_t offset);
    int (*pthread_create)(pthread_t *thread, const pthread_attr_t *attributes, void *(*run)(void *),
                          void *context);
    bool is_resolved;
} next;

/* ISO C has no conversion from an object pointer to a function pointer. */
static void resolve(void *function_p, const char *name)
{
    void *address = dlsym(RTLD_NEXT, name);
    memcpy(function_p, &address, sizeof address);
}

/* Constructors of libraries allocate before main(), so every function below calls this. Since glibc 2.34 a successful
 * dlsym() does not allocate. */
void exhaustion_init(void)
{
    if (next.is_resolved) {
        return;
    }
    resolve(&next.malloc, "malloc");
    resolve(&next.free, "free");
    resolve(&next.calloc, "calloc");
    resolve(&next.realloc, "realloc");
    resolve(&next.aligned_alloc, "aligned_alloc");
    resolve(&next.memalign, "memalign");
    resolve(&next.posix_memalign, "posix_memalign");
    resolve(&next.mmap64, "mmap64");
    resolve(&next.pthread_create, "pthread_create");
    next.is_resolved = true;
}

/* ---- memory ---- */

static _Noreturn void out_of_memory(size_t size)
{
    exhaustion_exit(
        "out of memory: an allocation failed", log_u64("bytes", size),
        "raise the memory limit of the process (ulimit -d, ulimit -v) or add memory, then "
        "restart the member");
}

/* Includes the allocator's header. */
static int64_t block_bytes(void *memory)
{
    return memory ? (int64_t)(malloc_usable_size(memory) + sizeof(size_t)) : 0;
}

/* NULL is also the regular result of realloc() to size 0. */
static void *checked(void *memory, size_t size)
{
    if (!memory && size > 0) {
        out_of_memory(size);
    }
    count_bytes(block_bytes(memory));
    return memory;
}

void free(void *memory)
{
    if (memory) {
        exhaustion_init();
        count_bytes(-block_bytes(memory));
        next.free(memory);
    }
}

void *malloc(size_t size)
{
    exhaustion_init();
    return checked(next.malloc(size), size);
}

void *calloc(size_t count, size_t size)
{
    exhaustion_init();
    size_t total = 0;
    return checked(next.calloc(count, size),
                   __builtin_mul_overflow(count, size, &total) ? SIZE_MAX : total);
}

void *realloc(void *old, size_t size)
{
    exhaustion_init();
    unreported_bytes -= block_bytes(old); /* reported together with the new size */
    return checked(next.realloc(old, size), size);
}

void *aligned_alloc(size_t alignment, size_t size)
{
    exhaustion_init();
    return checked(next.aligned_alloc(alignment, size), size);
}

void *memalign(size_t alignment, size_t size)
{
    exhaustion_init();
    return checked(next.memalign(alignment, size), size);
}

int posix_memalign(void **memory_p, size_t alignment, size_t size)
{
    exhaustion_init();
    int error = next.posix_memalign(memory_p, alignment, size);
    if (error == ENOMEM) {
        out_of_memory(size);
    }
    count_bytes(error ? 0 : block_bytes(*memory_p));
    return error;
}

/* ---- mappings ---- */

void *mmap64(void *address, size_t len, int protection, int flags, int fd, off64_t offset)
{
    exhaustion_init();
    void *mapping = next.mmap64(address, len, protection, flags, fd, offset);
    if (mapping == MAP_FAILED && errno == ENOMEM) {
        exhaustion_exit("out of memory: mmap failed", log_u64("bytes", len),
                        "raise the address space limit of the process (ulimit -v) or the sysctl "
                        "vm.max_map_count, then restart the member");
    }
    return mapping;
}

void *mmap(void *address, size_t len, int protection, int flags, int fd, off_t offset)
{
    return mmap64(address, len, protection, flags, fd, offset);
}

/* ---- threads ---- */

typedef struct {
    void *(*run)(void *context);
    void *context;
} thread_entry_t;

static void *enter_thread(void *argument)
{
    thread_entry_t entry = *(thread_entry_t *)argument;
    free(argument);
    affinity_shell_init_thread();
    void *result = entry.run(entry.context);
    step_bytes = 0; /* destructors of thread-local data may still free memory */
    report();
    return result;
}

int pthread_create(pthread_t *restrict thread, const pthread_attr_t *restrict attributes,
                   void *(*run)(void *), void *restrict context)
{
    exhaustion_init();
    thread_entry_t *entry = malloc(sizeof *entry);
    *entry = (thread_entry_t){.run = run, .context = context};
    int error = next.pthread_create(thread, attributes, enter_thread, entry);
    if (error) {
        const char *description = strerrordesc_np(error); /* strerror() may allocate */
        exhaustion_exit("cannot create a thread",
                        description ? log_text("error", description)
                                    : log_u64("error", (uint64_t)error),
                        "raise the limit on threads (ulimit -u, pids.max, TasksMax) or on memory "
                        "(ulimit -d, ulimit -v), then restart the member");
    }
    return 0;
}

#endif
