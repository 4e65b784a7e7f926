/* mutex: locking for the parts of a store that its writer shares with readers. An error can only be a bug. */
#pragma once

#include <assert.h>
#include <pthread.h>

static inline void mutex_lock(pthread_mutex_t *mutex)
{
    int error = pthread_mutex_lock(mutex);
    assert(error == 0);
}

static inline void mutex_unlock(pthread_mutex_t *mutex)
{
    int error = pthread_mutex_unlock(mutex);
    assert(error == 0);
}
