#include "messages/raft_log/history.h"

#include <assert.h>
#include <string.h>

static history_t newest(const uint64_t *ids, size_t count, size_t count_max)
{
    history_t history = {0};
    for (size_t i = count > count_max ? count - count_max : 0; i < count; i++) {
        history.ids[history.count++] = ids[i];
    }
    return history;
}

history_t history_of(const uint64_t *ids, size_t count)
{
    return newest(ids, count, LIMIT_HISTORY_IDS);
}

history_t history_fork(const history_t *parent, uint64_t id)
{
    assert(id != 0);
    history_t history = newest(parent->ids, parent->count, LIMIT_HISTORY_IDS - 1);
    history.ids[history.count++] = id;
    return history;
}

void history_positions_advance(history_positions_t *self, history_end_t end)
{
    assert(end.id != 0);
    const history_end_t last = self->count ? self->ends[self->count - 1] : (history_end_t){0};
    if (end.id != last.id && self->count == LIMIT_HISTORY_IDS) {
        memmove(self->ends, self->ends + 1, sizeof self->ends - sizeof *self->ends);
    } else if (end.id != last.id) {
        self->count++;
    }
    end.time_ms = end.time_ms ? end.time_ms : last.time_ms;
    self->ends[self->count - 1] = end;
}
