/* Snapshot: streams the store in etcd's file format. The keeper produces the file piece by piece. The next piece is
 * only requested when the client has read most of the previous ones, so a slow client uses little memory. As in etcd,
 * it does keep a view of the store open. */
#include "actors/gateway/api/maintenance/maintenance_private.h"
#include "base/time/time_units.h"
#include "base/wire.h"
#include "messages/field_numbers.h"
#include "messages/raft_log/history.h"
#include "messages/version.h"

static const char too_many[] = "quoral: this member is already sending the maximum number of "
                               "snapshots; retry later or use another member";

/* Takes one of the LIMIT_EXPORTS places that the member's gRPC gateways share. */
static bool reserve_export(const api_t *self)
{
    siblings_t *siblings = self->cfg.siblings;
    if (siblings && siblings->exports++ >= LIMIT_EXPORTS) {
        siblings->exports--;
        return false;
    }
    return true;
}

static void release_export(const api_t *self)
{
    if (self->cfg.siblings) {
        self->cfg.siblings->exports--;
    }
}

/* Fails the call and returns NULL if the member cannot send a snapshot. */
static api_export_t *begin_export(api_t *self, call_t *call)
{
    if (self->is_copying) { /* a cluster restored from it would accept writes */
        api_fail(self, call, API_COPYING);
        return NULL;
    }
    if (!api_may_keep(self, call, LIMIT_EXPORT_PIECE_BYTES + LIMIT_EXPORT_UNSENT_BYTES)) {
        return NULL;
    }
    maintenance_service_t *service = call->service;
    for (size_t i = 0; i < LIMIT_EXPORTS; i++) {
        api_export_t *export = &service->exports[i];
        if (export->id == 0 && reserve_export(self)) {
            *export = (api_export_t){.id = ++service->last_export_id, .call = call};
            call->state = export;
            return export;
        }
    }
    api_finish(self, call, GRPC_RESOURCE_EXHAUSTED, too_many);
    return NULL;
}

/* As in etcd, only the client's own deadline limits the call. */
void api_on_snapshot(api_t *self, call_t *call, request_t *request)
{
    (void)request;
    if (!api_catches_up(self, call) && begin_export(self, call)) {
        api_clear_timeout(self, call);
    }
}

void api_on_backup(api_t *self, call_t *call, request_t *request)
{
    api_export_t *export = begin_export(self, call);
    if (export) {
        slice_t fields = bytes_slice(request->message);
        uint64_t now_ms = wall_clock_ms(&self->cfg.tokens.clock);
        export->state = EXPORT_READING;
        export->increment = (msg_increment_t){
            .after = (int64_t)wire_get_u64(fields, PB_NATIVE_BACKUP_REQUEST_AFTER),
            .leases_digest = wire_get_u64(fields, PB_NATIVE_BACKUP_REQUEST_LEASES_DIGEST),
            .time_ms = now_ms ? now_ms : 1};
        api_read_soon(self, call, false);
    }
}

/* The keeper opens its view after this read, so the file has every write that was acknowledged before the request. */
void api_backup_read(api_t *self, call_t *call)
{
    api_export_t *export = call->state;
    if (self->is_copying) {
        api_fail(self, call, API_COPYING);
        return;
    }
    export->state = EXPORT_NEW;
    api_clear_timeout(self, call);
    api_flush_snapshots(self, call->service);
}

/* A time in the future would hide a later failure of the follower. */
void api_on_backup_copied(api_t *self, call_t *call, request_t *request)
{
    uint64_t now_ms = wall_clock_ms(&self->cfg.tokens.clock);
    uint64_t time_ms =
        wire_get_u64(bytes_slice(request->message), PB_NATIVE_BACKUP_COPIED_REQUEST_TIME_MS);
    uint64_t time_s = (time_ms < now_ms ? time_ms : now_ms) / MS_PER_S;
    const Quoral__Configuration *members = self->members;
    history_t own = members ? history_of(members->history, members->n_history) : (history_t){0};
    uint64_t copied =
        wire_get_u64(bytes_slice(request->message), PB_NATIVE_BACKUP_COPIED_REQUEST_HISTORY);
    bool is_verified =
        wire_get_u64(bytes_slice(request->message), PB_NATIVE_BACKUP_COPIED_REQUEST_IS_VERIFIED);
    continuous_backup_report(self->cfg.continuous_backup,
                             time_s && !history_differs(&own, copied) ? time_s : BACKUP_NO_COPY_S,
                             is_verified, self->now_us);
    bytes_t *response = bytes_new(NULL, 0);
    api_answer(self, call, &response);
}

void api_on_backup_retire(api_t *self, call_t *call, request_t *request)
{
    uint64_t epoch =
        continuous_backup_retire(self->cfg.continuous_backup, (uint64_t)request->number);
    buf_t out = {0};
    buf_field_u64(&out, PB_NATIVE_BACKUP_RETIRE_RESPONSE_BACKUP_EPOCH, epoch);
    api_answer_buf(self, call, &out);
}

void api_snapshot_destroy(api_t *self, call_t *call)
{
    api_export_t *export = call->state;
    if (export) {
        release_export(self);
        export->call = NULL;
        export->state = export->state == EXPORT_READING ? EXPORT_NEW : export->state;
    }
}

static void ask(api_t *self, api_export_t *export)
{
    msg_t *msg = msg_new(MSG_EXPORT);
    msg->u.exported = (msg_export_t){
        .id = export->id, .is_over = export->call == NULL, .increment = export->increment};
    outbox_put(self->out, ACTOR_KEEPER, &msg);
    export->state = EXPORT_REQUESTED;
}

void api_flush_snapshots(api_t *self, maintenance_service_t *service)
{
    for (size_t i = 0; i < LIMIT_EXPORTS; i++) {
        api_export_t *export = &service->exports[i];
        bool is_gone = export->id && !export->call;
        if (is_gone ? export->state != EXPORT_NEW
                    : export->id && (export->state == EXPORT_NEW || export->state == EXPORT_DUE)) {
            if (!outbox_room(self->out, ACTOR_KEEPER)) {
                return; /* new credit starts another turn */
            }
            ask(self, export);
        }
        if (is_gone) {
            *export = (api_export_t){0};
        }
    }
}

static void send_block(api_t *self, api_export_t *export, slice_t block, uint64_t remaining)
{
    buf_t out = {0};
    buf_field_u64(&out, PB_SNAPSHOT_RESPONSE_REMAINING_BYTES, remaining);
    buf_field_bytes(&out, PB_SNAPSHOT_RESPONSE_BLOB, block);
    buf_field_bytes(&out, PB_SNAPSHOT_RESPONSE_VERSION, slice_str(API_STORAGE_VERSION));
    bytes_t *message = buf_take_bytes(&out);
    api_send(self, export->call, &message);
}

/* Splits a piece into blocks. The checksum after the file gets a message of its own. */
static void send_piece(api_t *self, api_export_t *export, slice_t rest, uint64_t total)
{
    while (rest.len) {
        uint64_t left = total - export->sent;
        size_t len = rest.len < LIMIT_EXPORT_BLOCK_BYTES ? rest.len : LIMIT_EXPORT_BLOCK_BYTES;
        len = left && left < len ? (size_t)left : len;
        export->sent += left ? len : 0;
        send_block(self, export, slice(rest.data, len), total - export->sent);
        rest = slice_skip(rest, len);
    }
}

static api_export_t *find(maintenance_service_t *service, uint64_t id)
{
    for (size_t i = 0; i < LIMIT_EXPORTS; i++) {
        if (service->exports[i].id == id) {
            return service->exports[i].call ? &service->exports[i] : NULL;
        }
    }
    return NULL;
}

void api_on_exported(api_t *self, maintenance_service_t *service, const msg_export_t *piece)
{
    api_export_t *export = find(service, piece->id);
    if (!export) {
        return; /* the call was cancelled */
    }
    log_level_t level = export->increment.after ? LEVEL_DEBUG : LEVEL_INFO;
    if (export->sent == 0) {
        outbox_log(
            self->out, level, "sending database snapshot to client",
            LOG_FIELDS(log_u64("total-bytes", piece->total), log_i64("revision", piece->revision)));
    }
    send_piece(self, export, bytes_slice(piece->bytes), piece->total);
    call_t *call = export->call;
    if (piece->is_over) {
        outbox_log(self->out, level, "successfully sent database snapshot to client",
                   LOG_FIELDS(log_u64("total-bytes", piece->total)));
        release_export(self);
        call->state = NULL;
        *export = (api_export_t){0};
        api_finish(self, call, GRPC_OK, "");
    } else {
        export->state =
            call->unsent_bytes <= LIMIT_EXPORT_UNSENT_BYTES ? EXPORT_DUE : EXPORT_WAITING;
    }
}

void api_snapshot_sent(api_t *self, call_t *call, size_t bytes)
{
    (void)self;
    (void)bytes;
    api_export_t *export = call->state;
    if (export && export->state == EXPORT_WAITING &&
        call->unsent_bytes <= LIMIT_EXPORT_UNSENT_BYTES) {
        export->state = EXPORT_DUE;
    }
}
