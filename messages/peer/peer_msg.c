#include "messages/peer/peer_msg.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/raft_log/operations.h"

const char *peer_kind_name(peer_kind_t kind)
{
    static const char *const names[] = {"NONE",
#define X(kind, handler, level) #kind,
                                        PEER_KINDS(X)
#undef X
    };
    assert((unsigned)kind < PEER_KINDS_COUNT);
    return names[kind];
}

peer_msg_t *peer_msg_new(peer_kind_t kind, uint64_t term)
{
    peer_msg_t *self = xcalloc(1, sizeof *self);
    self->kind = kind;
    self->term = term;
    return self;
}

uint64_t peer_first_id(uint64_t seed)
{
    uint64_t id = seed % (LIMIT_PEER_NUMBER / 2);
    return id ? id : 1; /* 0 means none */
}

void peer_msg_free(peer_msg_t **self_p)
{
    peer_msg_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    switch (self->kind) {
    case PEER_APPEND: entries_deinit(&self->u.append.entries); break;
    case PEER_PROPOSE_FWD: proposals_free(&self->u.propose.items, self->u.propose.count); break;
    case PEER_SNAP_META: bytes_unref(&self->u.snap_meta.configuration); break;
    case PEER_SNAP_CHUNK: bytes_unref(&self->u.snap_chunk.rows); break;
    case PEER_PING:
    case PEER_PONG:
        bytes_unref(&self->u.ping.urls);
        bytes_unref(&self->u.ping.claim);
        break;
    case PEER_CLUSTER:
        bytes_unref(&self->u.cluster.configuration);
        bytes_unref(&self->u.cluster.published);
        break;
    case PEER_DOUBTS:
    case PEER_DOUBTS_ANSWER: bytes_unref(&self->u.doubts.rows); break;
    case PEER_REPORTS: bytes_unref(&self->u.reports.pairs); break;
    case PEER_OVERVIEW: bytes_unref(&self->u.overview.text); break;
    case PEER_JOIN:
    case PEER_JOIN_REPLY: bytes_unref(&self->u.join.encoded); break;
    default: break; /* plain numbers */
    }
    free(self);
}

static uint64_t higher(uint64_t level, entry_type_t type, const bytes_t *payload)
{
    uint64_t needed = type == ENTRY_NORMAL ? operation_level(bytes_slice(payload)) : 0;
    return needed > level ? needed : level;
}

uint64_t peer_msg_level(const peer_msg_t *self)
{
    static const uint8_t levels[PEER_KINDS_COUNT] = {
#define X(kind, handler, level) [PEER_##kind] = (level),
        PEER_KINDS(X)
#undef X
    };
    uint64_t level = levels[self->kind];
    if (self->kind == PEER_APPEND) {
        for (size_t i = 0; i < self->u.append.entries.count; i++) {
            const entry_t *entry = &self->u.append.entries.items[i];
            level = higher(level, entry->type, entry->payload);
        }
    } else if (self->kind == PEER_PROPOSE_FWD) {
        for (size_t i = 0; i < self->u.propose.count; i++) {
            const proposal_t *item = &self->u.propose.items[i];
            level = higher(level, item->type, item->payload);
        }
    } else if (self->kind == PEER_SNAP_META && self->u.snap_meta.level > level) {
        level = self->u.snap_meta.level;
    }
    return level;
}

size_t peer_msg_cost(const peer_msg_t *self)
{
    size_t cost = sizeof *self;
    switch (self->kind) {
    case PEER_APPEND:
        cost += self->u.append.entries.bytes + self->u.append.entries.count * sizeof(entry_t);
        break;
    case PEER_PROPOSE_FWD:
        for (size_t i = 0; i < self->u.propose.count; i++) {
            cost += sizeof(proposal_t) + bytes_len(self->u.propose.items[i].payload);
        }
        break;
    case PEER_SNAP_META: cost += bytes_len(self->u.snap_meta.configuration); break;
    case PEER_SNAP_CHUNK: cost += bytes_len(self->u.snap_chunk.rows); break;
    case PEER_PING:
    case PEER_PONG: cost += bytes_len(self->u.ping.urls) + bytes_len(self->u.ping.claim); break;
    case PEER_CLUSTER:
        cost += bytes_len(self->u.cluster.configuration) + bytes_len(self->u.cluster.published);
        break;
    case PEER_DOUBTS:
    case PEER_DOUBTS_ANSWER: cost += bytes_len(self->u.doubts.rows); break;
    case PEER_REPORTS: cost += bytes_len(self->u.reports.pairs); break;
    case PEER_OVERVIEW: cost += bytes_len(self->u.overview.text); break;
    case PEER_JOIN:
    case PEER_JOIN_REPLY: cost += bytes_len(self->u.join.encoded); break;
    default: break;
    }
    return cost;
}
