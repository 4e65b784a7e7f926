/* Decides when to flush the store. A flush lets the WAL drop segments, shortens the next start, and reclaims the disk
 * space of compacted history. But it also creates a table that LevelDB must merge into the column of latest values. So
 * under load the flush waits until enough keys have changed, writes have paused, or MAX_DELAY_US has passed. */
#include "actors/applier/applier_state.h"

#include "base/time/deadline.h"
#include "messages/limits.h"

enum {
    INTERVAL_US = 1000000,
    QUIET_US = 1000000,  /* this long without an entry counts as a pause */
    KEYS_PER_ENTRY = 10, /* "enough" is one entry per this many stored keys */
    MAX_DELAY_US = 10000000
};

static bool is_compacted(const applier_t *self)
{
    return self->compacted_rows > 0 && !mvcc_compact_pending(self->mvcc);
}

/* The WAL may be what fills the disk, and no more writes will come to trigger the flush that releases it. */
static uint64_t flush_bytes(const applier_t *self)
{
    bool is_full = self->is_disk_full || (self->alarms & alarm_bit(ALARM_NOSPACE));
    return is_full ? LIMIT_WAL_SEGMENT_BYTES : LIMIT_FLUSH_BYTES;
}

static uint64_t due_us(const applier_t *self)
{
    /* Only a flush releases the WAL that a snapshot has replaced, and a full member may be waiting for that space. */
    if (self->users.needs_flush || self->has_installed) {
        return self->next_flush_us;
    }
    uint64_t entries = mvcc_current(self->mvcc)->applied_index - self->flush_asked;
    bool is_large = self->unflushed_bytes >= flush_bytes(self) || self->has_unflushed_parts;
    if (entries < self->cfg.flush_entries && !is_large && !is_compacted(self)) {
        return DEADLINE_NONE;
    }
    if (is_large || entries >= mvcc_keys(self->mvcc) / KEYS_PER_ENTRY) {
        return self->next_flush_us;
    }
    uint64_t quiet_us = self->last_span_us + QUIET_US;
    quiet_us = quiet_us > self->next_flush_us ? quiet_us : self->next_flush_us;
    return earlier(quiet_us, self->next_flush_us - INTERVAL_US + MAX_DELAY_US);
}

void flush_step(applier_t *self, uint64_t now_us, outbox_t *out)
{
    bool is_possible = self->restore.phase == RESTORE_SERVING && outbox_room(out, ACTOR_KEEPER);
    self->flush_due_us = is_possible ? due_us(self) : DEADLINE_NONE;
    if (self->flush_due_us > now_us) {
        return;
    }
    self->flush_asked = mvcc_current(self->mvcc)->applied_index;
    self->unflushed_bytes = 0;
    self->compacted_rows = 0;
    self->has_unflushed_parts = false;
    self->is_disk_full = false;
    self->has_installed = false;
    self->users.needs_flush = false;
    self->next_flush_us = now_us + INTERVAL_US;
    self->flush_due_us = DEADLINE_NONE;
    msg_t *msg = msg_new(MSG_FLUSH);
    msg->u.applied.index = self->flush_asked; /* the flush will cover at least this index */
    outbox_put(out, ACTOR_KEEPER, &msg);
}
