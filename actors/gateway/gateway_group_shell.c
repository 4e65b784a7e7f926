#include "actors/gateway/gateway_group_shell.h"

#include <assert.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "messages/limits.h"

typedef struct waiting_handover {
    gateway_handover_t handover;
    struct waiting_handover *next;
} waiting_handover_t;

typedef struct {
    int fd;
    waiting_handover_t *first, *last; /* bounded by the connection limit, which counts them */
    size_t assigned;
} gateway_inbox_t;

struct gateway_group {
    unsigned count;
    pthread_mutex_t lock; /* guards the remaining fields, except for the descriptors */
    gateway_inbox_t inboxes[LIMIT_GATEWAYS];
    unsigned next; /* wins a tie */
    log_limiter_t close_limiter;
};

gateway_group_t *gateway_group_new(unsigned count)
{
    assert(count > 1 && count <= LIMIT_GATEWAYS);
    gateway_group_t *self = xcalloc(1, sizeof *self);
    self->count = count;
    pthread_mutex_init(&self->lock, NULL);
    for (unsigned i = 0; i < count; i++) {
        self->inboxes[i].fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
        if (self->inboxes[i].fd < 0) {
            abort(); /* the descriptor limit was checked at startup */
        }
    }
    return self;
}

void gateway_group_destroy(gateway_group_t **self_p)
{
    gateway_group_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    for (unsigned i = 0; i < self->count; i++) {
        gateway_handover_t handover;
        while (gateway_group_take(self, i, &handover)) {
            uint8_t scratch[4096];
            stream_close(&handover.stream, scratch, sizeof scratch);
            buf_deinit(&handover.text);
        }
        close(self->inboxes[i].fd);
    }
    pthread_mutex_destroy(&self->lock);
    free(self);
}

/* ---- choosing a gateway ---- */

unsigned gateway_group_assign(gateway_group_t *self)
{
    pthread_mutex_lock(&self->lock);
    unsigned best = self->next;
    for (unsigned i = 1; i < self->count; i++) {
        unsigned index = (self->next + i) % self->count;
        best = self->inboxes[index].assigned < self->inboxes[best].assigned ? index : best;
    }
    self->inboxes[best].assigned++;
    self->next = (best + 1) % self->count;
    pthread_mutex_unlock(&self->lock);
    return best;
}

void gateway_group_release(gateway_group_t *self, unsigned index)
{
    pthread_mutex_lock(&self->lock);
    assert(self->inboxes[index].assigned > 0);
    self->inboxes[index].assigned--;
    pthread_mutex_unlock(&self->lock);
}

size_t gateway_group_handed_over(gateway_group_t *self)
{
    size_t sum = 0;
    pthread_mutex_lock(&self->lock);
    for (unsigned i = 1; i < self->count; i++) {
        sum += self->inboxes[i].assigned;
    }
    pthread_mutex_unlock(&self->lock);
    return sum;
}

/* ---- handing over ---- */

void gateway_group_send(gateway_group_t *self, unsigned index, const gateway_handover_t *handover)
{
    assert(index < self->count);
    gateway_inbox_t *inbox = &self->inboxes[index];
    waiting_handover_t *item = xmalloc(sizeof *item);
    *item = (waiting_handover_t){.handover = *handover};
    pthread_mutex_lock(&self->lock);
    *(inbox->first ? &inbox->last->next : &inbox->first) = item;
    inbox->last = item;
    pthread_mutex_unlock(&self->lock);
    (void)eventfd_write(inbox->fd, 1);
}

int gateway_group_fd(const gateway_group_t *self, unsigned index)
{
    assert(index < self->count);
    return self->inboxes[index].fd;
}

bool gateway_group_take(gateway_group_t *self, unsigned index, gateway_handover_t *handover)
{
    gateway_inbox_t *inbox = &self->inboxes[index];
    pthread_mutex_lock(&self->lock);
    waiting_handover_t *item = inbox->first;
    inbox->first = item ? item->next : NULL;
    if (!item) { /* under the lock, so that the signal for a later connection is not lost */
        eventfd_t ignored = 0;
        (void)eventfd_read(inbox->fd, &ignored);
    }
    pthread_mutex_unlock(&self->lock);
    if (!item) {
        return false;
    }
    *handover = item->handover;
    free(item);
    return true;
}

bool gateway_group_may_log(gateway_group_t *self, uint64_t now_us, uint64_t *suppressed)
{
    pthread_mutex_lock(&self->lock);
    bool may_log = log_limiter_admit_any(&self->close_limiter, now_us, suppressed);
    pthread_mutex_unlock(&self->lock);
    return may_log;
}
