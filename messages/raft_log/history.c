#include "messages/raft_log/history.h"

#include <assert.h>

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
