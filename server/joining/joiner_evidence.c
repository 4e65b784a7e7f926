/* Keeps an empty member's evidence of earlier clusters across restarts. The stored form is a sequence of big-endian
 * cluster IDs. */
#include "base/big_endian.h"
#include "server/joining/joiner_private.h"

enum { ID_BYTES = 8 };

/* A restored cluster counts like one that has sent a PING, so it can still prove to be unrelated. Damage can change an
 * ID, but cannot allow founding. */
void joiner_evidence_init(joiner_t *self, slice_t stored)
{
    self->evidence = stored.len ? bytes_new(stored.data, stored.len) : NULL;
    for (size_t at = 0; at < stored.len; at += ID_BYTES) {
        uint64_t cluster_id = at + ID_BYTES <= stored.len ? read_be(stored.data + at, ID_BYTES) : 0;
        (void)joiner_note_pinger(self, cluster_id ? cluster_id : UINT64_MAX);
    }
}

/* The promised cluster is not an earlier one: another founder has merely finished first. */
static size_t append_id(const joiner_t *self, uint8_t *ids, size_t len, uint64_t cluster_id)
{
    if (cluster_id == 0 || cluster_id == self->promised_cluster_id) {
        return len;
    }
    write_be(ids + len, cluster_id, ID_BYTES);
    return len + ID_BYTES;
}

bool joiner_evidence_save(joiner_t *self)
{
    uint8_t ids[JOINER_PINGERS_MAX * ID_BYTES];
    size_t len = 0;
    for (size_t i = 0; i < self->pinger_count; i++) {
        const joiner_pinger_t *pinger = &self->pingers[i];
        len = pinger->is_foreign ? len : append_id(self, ids, len, pinger->cluster_id);
    }
    if (self->cfg.mode != JOINER_EMPTY ||
        slice_equal(slice(ids, len), bytes_slice(self->evidence))) {
        return false;
    }
    bytes_unref(&self->evidence);
    self->evidence = len ? bytes_new(ids, len) : NULL;
    joiner_act(self, (joiner_action_t){.kind = JOINER_SAVE_EVIDENCE}, bytes_ref(self->evidence));
    return true;
}
