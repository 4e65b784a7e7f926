/* A library for LD_PRELOAD that makes one call in quorald fail or stall. test_exhaustion.py sets
 * INJECT_FAULT to "KIND N", which selects the Nth call of that kind:
 *
 *   alloc    malloc, calloc or realloc fails, in any thread
 *   mmap     mmap fails with ENOMEM
 *   thread   pthread_create fails with EAGAIN
 *   stall    an allocation of the main thread never returns; counted once the log and signal threads exist
 *   assert   an allocation of over 1 MiB fails an assertion
 *
 * When any other fault is injected, the line "fault injected" goes to stderr. */
#include <assert.h>
#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

void *libc_malloc(size_t size) __asm__("__libc_malloc");
void *libc_calloc(size_t count, size_t size) __asm__("__libc_calloc");
void *libc_realloc(void *old, size_t size) __asm__("__libc_realloc");

static atomic_long calls;
static atomic_int threads;

static bool is_selected(const char *kind)
{
    const char *fault = getenv("INJECT_FAULT");
    size_t len = strlen(kind);
    return fault && strncmp(fault, kind, len) == 0 &&
           atomic_fetch_add(&calls, 1) + 1 == strtol(fault + len, NULL, 10);
}

static bool is_hit(const char *kind)
{
    if (!is_selected(kind)) {
        return false;
    }
    static const char line[] = "fault injected\n";
    (void)!write(STDERR_FILENO, line, sizeof line - 1);
    return true;
}

static bool allocation_fails(void)
{
    if (threads >= 2 && gettid() == getpid() && is_hit("stall")) {
        for (;;) {
            pause();
        }
    }
    if (is_hit("alloc")) {
        errno = ENOMEM;
        return true;
    }
    return false;
}

void *malloc(size_t size)
{
    bool is_injected = size > 1 << 20 && is_selected("assert");
    assert(!is_injected);
    return size > 0 && allocation_fails() ? NULL : libc_malloc(size);
}

void *calloc(size_t count, size_t size)
{
    return count > 0 && size > 0 && allocation_fails() ? NULL : libc_calloc(count, size);
}

void *realloc(void *old, size_t size)
{
    return size > 0 && allocation_fails() ? NULL : libc_realloc(old, size);
}

void *mmap64(void *address, size_t len, int protection, int flags, int fd, off64_t offset)
{
    if (is_hit("mmap")) {
        errno = ENOMEM;
        return MAP_FAILED;
    }
    return (void *)syscall(SYS_mmap, address, len, protection, flags, fd, offset);
}

void *mmap(void *address, size_t len, int protection, int flags, int fd, off_t offset)
{
    return mmap64(address, len, protection, flags, fd, offset);
}

int pthread_create(pthread_t *restrict thread, const pthread_attr_t *restrict attributes,
                   void *(*run)(void *), void *restrict context)
{
    if (is_hit("thread")) {
        return EAGAIN;
    }
    int (*create)(pthread_t *, const pthread_attr_t *, void *(*)(void *), void *) = NULL;
    void *address = dlsym(RTLD_NEXT, "pthread_create");
    memcpy(&create, &address, sizeof address);
    int error = create(thread, attributes, run, context);
    threads++;
    return error;
}
