#include "client/native/connection/client_upload.h"

slice_t client_upload_next(client_upload_t *self, const client_call_t *call, bool *is_last)
{
    size_t offset = call->id == self->call ? self->offset : 0;
    slice_t piece = slice_skip(buf_slice(&call->body), offset);
    *is_last = piece.len <= NATIVE_PART_BYTES;
    if (!*is_last) {
        piece.len = NATIVE_PART_BYTES;
        self->call = call->id;
        self->offset = offset + piece.len;
    } else if (call->id == self->call) {
        self->call = 0;
    }
    self->unpinged += native_octets(piece.len);
    return piece;
}

bool client_upload_has_credit(client_upload_t *self, uint64_t now_us)
{
    return native_pace_allows(&self->pace, self->unconfirmed + self->unpinged, now_us);
}

bool client_upload_needs_ping(const client_upload_t *self)
{
    return self->unpinged >= NATIVE_PART_BYTES;
}

void client_upload_pinged(client_upload_t *self)
{
    self->unconfirmed += self->unpinged;
    self->unpinged = 0;
    self->pings++;
}

/* Each PONG confirms an equal share, which is accurate enough and is exact once all have arrived. */
void client_upload_ponged(client_upload_t *self, uint64_t now_us)
{
    if (self->pings > 0) {
        uint64_t share = self->unconfirmed / self->pings--;
        self->unconfirmed -= share;
        native_pace_confirm(&self->pace, share, now_us);
    }
}
