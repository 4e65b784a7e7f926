#include "actors/gateway/gateway_group_shell.h"

#include <assert.h>
#include <pthread.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/limits.h"

struct gateway_group {
    unsigned count;
    _Atomic size_t assigned[LIMIT_GATEWAYS];
    unsigned next; /* wins a tie */
    pthread_mutex_t limiter_lock;
    log_limiter_t close_limiter;
};

gateway_group_t *gateway_group_new(unsigned count)
{
    assert(count > 1 && count <= LIMIT_GATEWAYS);
    gateway_group_t *self = xcalloc(1, sizeof *self);
    self->count = count;
    pthread_mutex_init(&self->limiter_lock, NULL);
    return self;
}

void gateway_group_destroy(gateway_group_t **self_p)
{
    gateway_group_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        pthread_mutex_destroy(&self->limiter_lock);
        free(self);
    }
}

unsigned gateway_group_assign(gateway_group_t *self)
{
    unsigned best = self->next;
    for (unsigned i = 1; i < self->count; i++) {
        unsigned index = (self->next + i) % self->count;
        best = self->assigned[index] < self->assigned[best] ? index : best;
    }
    self->assigned[best]++;
    self->next = (best + 1) % self->count;
    return best;
}

void gateway_group_release(gateway_group_t *self, unsigned index)
{
    assert(self->assigned[index] > 0);
    self->assigned[index]--;
}

unsigned gateway_group_size(const gateway_group_t *self)
{
    return self ? self->count : 1;
}

size_t gateway_group_handed_over(const gateway_group_t *self)
{
    size_t sum = 0;
    for (unsigned i = 1; i < self->count; i++) {
        sum += self->assigned[i];
    }
    return sum;
}

bool gateway_group_may_log(gateway_group_t *self, uint64_t now_us, uint64_t *suppressed)
{
    pthread_mutex_lock(&self->limiter_lock);
    bool may_log = log_limiter_admit_any(&self->close_limiter, now_us, suppressed);
    pthread_mutex_unlock(&self->limiter_lock);
    return may_log;
}
