/* kv_leveldb_gate: keeps the threads that must not block away from LevelDB while it switches memtables.
 *
 * LevelDB creates the new log file while it holds its mutex, so a hung disk blocks every call that needs that mutex:
 * a get, a property, a size, and the creation, destruction and occasional move of an iterator.
 *
 * The gate is a readers-writer lock with two differences. A switch that waits admits no new reader, so that reads
 * cannot starve it. A reader waits only until the switch has lasted longer than its patience. Threads that may block
 * read without the gate.
 *
 * Any thread may destroy an iterator at any time. While the gate is closed, that is left to the switch's thread. */
#include <assert.h>
#include <stdlib.h>
#include <time.h>

#include "base/time/clock_shell.h"
#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "store/io/mutex.h"
#include "store/kv/kv_leveldb_private.h"

void store_gate_init(store_gate_t *self)
{
    pthread_condattr_t attributes;
    int error = pthread_condattr_init(&attributes);
    error |= pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
    error |= pthread_cond_init(&self->changed, &attributes);
    error |= pthread_condattr_destroy(&attributes);
    error |= pthread_mutex_init(&self->lock, NULL);
    assert(error == 0);
}

void store_gate_deinit(store_gate_t *self)
{
    assert(self->readers == 0);
    assert(!self->is_closed);
    int in_use = pthread_cond_destroy(&self->changed) | pthread_mutex_destroy(&self->lock);
    assert(in_use == 0);
}

/* ---- readers ---- */

bool store_begin_reads(kv_t *kv, uint64_t patience_us)
{
    store_gate_t *self = &((store_t *)kv)->gate;
    mutex_lock(&self->lock);
    while (self->is_closed && clock_monotonic_us() - self->closed_us < patience_us) {
        uint64_t until_us = patience_us == UINT64_MAX ? clock_monotonic_us() + US_PER_S
                                                      : self->closed_us + patience_us;
        const struct timespec until = {.tv_sec = (time_t)(until_us / US_PER_S),
                                       .tv_nsec = (long)(until_us % US_PER_S * 1000)};
        (void)pthread_cond_timedwait(&self->changed, &self->lock, &until);
    }
    bool is_open = !self->is_closed;
    self->readers += is_open;
    mutex_unlock(&self->lock);
    return is_open;
}

void store_end_reads(kv_t *kv)
{
    store_gate_t *self = &((store_t *)kv)->gate;
    mutex_lock(&self->lock);
    assert(self->readers > 0);
    if (--self->readers == 0 && self->is_closed) {
        pthread_cond_broadcast(&self->changed);
    }
    mutex_unlock(&self->lock);
}

void store_destroy_iterator(store_t *store, leveldb_iterator_t *it)
{
    store_gate_t *self = &store->gate;
    mutex_lock(&self->lock);
    bool is_open = !self->is_closed;
    self->readers += is_open;
    if (!is_open) {
        self->unused = xgrow(self->unused, &self->unused_capacity, self->unused_count + 1,
                             sizeof(leveldb_iterator_t *));
        self->unused[self->unused_count++] = it;
    }
    mutex_unlock(&self->lock);
    if (is_open) {
        leveldb_iter_destroy(it);
        store_end_reads(&store->kv);
    }
}

/* ---- the switch ---- */

void store_gate_close(store_gate_t *self)
{
    mutex_lock(&self->lock);
    assert(!self->is_closed);
    self->is_closed = true;
    self->closed_us = clock_monotonic_us();
    while (self->readers > 0) {
        pthread_cond_wait(&self->changed, &self->lock);
    }
    mutex_unlock(&self->lock);
}

void store_gate_open(store_gate_t *self)
{
    mutex_lock(&self->lock);
    assert(self->is_closed);
    self->is_closed = false;
    leveldb_iterator_t **unused = self->unused;
    size_t count = self->unused_count;
    self->unused = NULL;
    self->unused_count = self->unused_capacity = 0;
    pthread_cond_broadcast(&self->changed);
    mutex_unlock(&self->lock);
    for (size_t i = 0; i < count; i++) {
        leveldb_iter_destroy(unused[i]);
    }
    free(unused);
}
