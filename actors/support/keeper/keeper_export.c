/* Streams the store in etcd's snapshot format to the gateways. Each export reads its own view of the store, and
 * sends one piece per request. It prepares the next piece while the gateway sends the previous one. */
#include <assert.h>

#include "actors/support/keeper/keeper_state.h"
#include "base/memory/memory_shares.h"

static export_t *find(keeper_t *self, actor_id_t from, uint64_t id)
{
    for (size_t i = 0; i < EXPORTS; i++) {
        if (self->exports[i].id == id && (id == 0 || self->exports[i].from == from)) {
            return &self->exports[i];
        }
    }
    return NULL;
}

static void end(export_t *export)
{
    etcd_export_destroy(&export->file);
    view_close(&export->view);
    *export = (export_t){0};
}

void export_on_request(keeper_t *self, const msg_t *msg)
{
    const msg_export_t *request = &msg->u.exported;
    export_t *export = find(self, msg->from, request->id);
    if (request->is_over) {
        if (export) { /* it has already ended if the last piece was in flight */
            end(export);
        }
        return;
    }
    if (!export) {
        export = find(self, msg->from, 0);
        assert(export); /* each gateway opens at most LIMIT_EXPORTS */
        *export = (export_t){.from = msg->from, .id = request->id, .increment = request->increment};
        export->piece_bytes =
            memory_fraction(self->cfg.memory, SHARE_SNAPSHOT_PIECE, LIMIT_EXPORT_PIECE_BYTES);
    }
    export->is_wanted = true;
}

static bool has_piece(const export_t *export)
{
    return export->is_read ||
           (export->file && etcd_export_out(export->file)->len >= export->piece_bytes);
}

bool export_can_work(const keeper_t *self, size_t slot)
{
    const export_t *export = &self->exports[slot];
    return self->store && export->id && (export->is_wanted || !has_piece(export));
}

/* Sends only whole blocks, except in the last piece. The remainder starts the next piece. */
static void send_piece(export_t *export, outbox_t *out)
{
    buf_t *pending = etcd_export_out(export->file);
    buf_t piece = *pending;
    *pending = (buf_t){0};
    if (!export->is_read) {
        size_t rest = piece.len % LIMIT_EXPORT_BLOCK_BYTES;
        piece.len -= rest;
        buf_reserve(pending, export->piece_bytes + 1); /* the last row overshoots */
        buf_append(pending, piece.data + piece.len, rest);
    }
    msg_t *msg = msg_new(MSG_EXPORTED);
    msg->u.exported = (msg_export_t){
        .id = export->id,
        .is_over = export->is_read,
        .bytes = buf_take_bytes(&piece),
        .total = etcd_export_bytes(export->file),
        .revision = export->view.head.revision,
    };
    outbox_put(out, export->from, &msg);
    export->is_wanted = false;
}

/* Adds to the next piece. Returns 0 or < 0. */
static int read_rows(const keeper_t *self, export_t *export)
{
    int rc = export->file ? 0 : view_open(&export->view, self->store);
    if (rc == 0 && !export->file) {
        export->file = etcd_export_new(export->view.reader, &export->view.head);
        etcd_export_set_checkpoints(export->file, self->cfg.exports_checkpoints);
        etcd_export_set_backup_epoch(export->file,
                                     continuous_backup_epoch(self->cfg.continuous_backup));
        const msg_increment_t *increment = &export->increment;
        if (increment->time_ms) {
            etcd_export_for_follower(export->file, increment->after, increment->leases_digest,
                                     increment->time_ms);
        }
    }
    export_budget_t budget = {.rows = LIMIT_HASH_SLICE_ROWS, .bytes = export->piece_bytes};
    rc = rc ? rc : etcd_export_step(export->file, budget);
    export->is_read = rc == 0;
    return rc < 0 ? rc : 0;
}

void export_work(keeper_t *self, size_t slot, outbox_t *out)
{
    export_t *export = &self->exports[slot];
    if (!has_piece(export) && read_rows(self, export) < 0) {
        keeper_fail(self, out, "cannot read the store to create a snapshot",
                    shared_object(self->store), NULL);
    } else if (export->is_wanted && has_piece(export)) {
        send_piece(export, out);
        if (export->is_read) {
            end(export);
        }
    }
}

void export_deinit(keeper_t *self)
{
    for (size_t i = 0; i < EXPORTS; i++) {
        end(&self->exports[i]);
    }
}
