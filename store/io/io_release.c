/* The kernel frees a removed file's pages and blocks with its last reference, which can take a millisecond per
 * megabyte. A mapping keeps the file alive across its removal without using a descriptor. One thread drops these
 * mappings, and exits when none is left. */
#include "store/io/io_release.h"

#include "store/io/mutex.h"

enum { PENDING_MAX = 16, MAPPED_BYTES = 1 };

static struct {
    pthread_mutex_t lock;
    const uint8_t *mappings[PENDING_MAX];
    size_t count;
    bool has_thread;
} pending = {.lock = PTHREAD_MUTEX_INITIALIZER};

static const uint8_t *take(void)
{
    mutex_lock(&pending.lock);
    pending.has_thread = pending.count > 0;
    const uint8_t *mapping = pending.has_thread ? pending.mappings[--pending.count] : NULL;
    mutex_unlock(&pending.lock);
    return mapping;
}

static void *release_all(void *unused)
{
    (void)pthread_setname_np(pthread_self(), "release");
    for (const uint8_t *mapping = take(); mapping; mapping = take()) {
        io_unmap(io_posix(), mapping, MAPPED_BYTES);
    }
    return unused;
}

static bool hand_over(const uint8_t *mapping)
{
    pthread_t thread;
    mutex_lock(&pending.lock);
    if (!pending.has_thread && pthread_create(&thread, NULL, release_all, NULL) == 0) {
        pending.has_thread = true;
        (void)pthread_detach(thread);
    }
    bool is_taken = pending.has_thread && pending.count < PENDING_MAX;
    if (is_taken) {
        pending.mappings[pending.count++] = mapping;
    }
    mutex_unlock(&pending.lock);
    return is_taken;
}

int io_remove_in_background(io_t *io, const char *path)
{
    const uint8_t *mapping = NULL;
    io_file_t *file = NULL;
    /* The simulator's and the tests' implementations are not thread-safe. */
    if (io->ops == io_posix()->ops && io_open(io, path, 0, &file) == 0) {
        mapping = io_map(io, file, MAPPED_BYTES, &mapping) == 0 ? mapping : NULL;
        (void)io_close(io, &file);
    }
    int rc = io_remove(io, path);
    if (mapping && !hand_over(mapping)) {
        io_unmap(io, mapping, MAPPED_BYTES);
    }
    return rc;
}
