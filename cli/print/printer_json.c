/* -w json: Go's encoding/json of the structs etcdctl holds, one object per line. Most of those are generated from
 * the .proto files, so they are printed from protobuf-c's descriptors. The others have etcdctl's own names. */
#include <assert.h>
#include <inttypes.h>

#include "cli/print/auth_view.h"
#include "cli/print/json.h"

/* ---- generated structs ---- */

static void write_message(json_writer_t *j, const char *name, const ProtobufCMessage *message);

static void write_singular(json_writer_t *j, const ProtobufCFieldDescriptor *field, const void *at)
{
    const char *name = field->name;
    const ProtobufCBinaryData *bytes = at;
    switch (field->type) {
    case PROTOBUF_C_TYPE_BOOL: json_omitempty_bool(j, name, *(const protobuf_c_boolean *)at); break;
    case PROTOBUF_C_TYPE_ENUM: json_omitempty_i64(j, name, *(const int32_t *)at); break;
    case PROTOBUF_C_TYPE_UINT32: json_omitempty_u64(j, name, *(const uint32_t *)at); break;
    case PROTOBUF_C_TYPE_INT64: json_omitempty_i64(j, name, *(const int64_t *)at); break;
    case PROTOBUF_C_TYPE_UINT64: json_omitempty_u64(j, name, *(const uint64_t *)at); break;
    case PROTOBUF_C_TYPE_STRING: json_omitempty_text(j, name, *(char *const *)at); break;
    case PROTOBUF_C_TYPE_BYTES:
        json_omitempty_base64(j, name, slice(bytes->data, bytes->len));
        break;
    case PROTOBUF_C_TYPE_MESSAGE: write_message(j, name, *(ProtobufCMessage *const *)at); break;
    default: assert(!"a type that no printed message has");
    }
}

static void write_repeated(json_writer_t *j, const ProtobufCFieldDescriptor *field, const void *at,
                           size_t n)
{
    if (field->type == PROTOBUF_C_TYPE_STRING) {
        json_omitempty_texts(j, field->name, *(char **const *)at, n);
    } else if (n > 0) {
        assert(field->type == PROTOBUF_C_TYPE_MESSAGE);
        ProtobufCMessage *const *items = *(ProtobufCMessage * *const *)at;
        json_write_open(j, field->name, '[');
        for (size_t i = 0; i < n; i++) {
            write_message(j, NULL, items[i]);
        }
        json_write_close(j, ']');
    }
}

/* Writes the fields after the first `skipped`, without braces. Go uses the declared names, and omits zero values. Only
 * a oneof lets these messages contain their own type, so without those the types bound the depth. */
static void write_fields(json_writer_t *j, const ProtobufCMessage *message, unsigned skipped)
{
    const char *base = (const char *)message;
    for (unsigned i = skipped; message != NULL && i < message->descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &message->descriptor->fields[i];
        assert(!(field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF));
        if (field->label == PROTOBUF_C_LABEL_REPEATED) {
            const void *count = base + field->quantifier_offset;
            write_repeated(j, field, base + field->offset, *(const size_t *)count);
        } else {
            write_singular(j, field, base + field->offset);
        }
    }
}

/* Omits NULL. */
static void write_message(json_writer_t *j, const char *name, const ProtobufCMessage *message)
{
    if (message != NULL) {
        json_write_open(j, name, '{');
        write_fields(j, message, 0);
        json_write_close(j, '}');
        json_line_drain(j);
    }
}

static void print_message(printer_t *self, const ProtobufCMessage *message)
{
    json_writer_t *j = json_line_begin(self->out);
    write_message(j, NULL, message);
    json_line_end(&j);
}

static void write_header(json_writer_t *j, const Etcdserverpb__ResponseHeader *header)
{
    write_message(j, "header", (const ProtobufCMessage *)header);
}

static void header_members(json_writer_t *j, const Etcdserverpb__ResponseHeader *header)
{
    write_fields(j, (const ProtobufCMessage *)header, 0);
}

/* ---- answers ---- */

static void json_print_range(printer_t *self, const Etcdserverpb__RangeResponse *answer)
{
    print_message(self, &answer->base);
}

static void json_print_put(printer_t *self, const Etcdserverpb__PutResponse *answer)
{
    print_message(self, &answer->base);
}

static void json_print_del(printer_t *self, const Etcdserverpb__DeleteRangeResponse *answer)
{
    print_message(self, &answer->base);
}

/* quoralctl sends no nested transactions, so none comes back; one would show as {}. */
static void response_op_object(json_writer_t *j, const Etcdserverpb__ResponseOp *op)
{
    json_write_open(j, NULL, '{');
    json_write_open(j, "Response", '{');
    switch (op->response_case) {
    case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE:
        write_message(j, "response_range", &op->response_range->base);
        break;
    case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_PUT:
        write_message(j, "response_put", &op->response_put->base);
        break;
    case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_DELETE_RANGE:
        write_message(j, "response_delete_range", &op->response_delete_range->base);
        break;
    default: break;
    }
    json_write_close(j, '}');
    json_write_close(j, '}');
}

static void json_print_txn(printer_t *self, const Etcdserverpb__TxnResponse *answer)
{
    json_writer_t *j = json_line_begin(self->out);
    json_write_open(j, NULL, '{');
    write_header(j, answer->header);
    json_omitempty_bool(j, "succeeded", answer->succeeded);
    if (answer->n_responses > 0) {
        json_write_open(j, "responses", '[');
        for (size_t i = 0; i < answer->n_responses; i++) {
            response_op_object(j, answer->responses[i]);
        }
        json_write_close(j, ']');
    }
    json_write_close(j, '}');
    json_line_end(&j);
}

static void json_print_watch(printer_t *self, const watch_view_t *view)
{
    json_writer_t *j = json_line_begin(self->out);
    json_write_open(j, NULL, '{');
    json_write_open(j, "Header", '{');
    header_members(j, view->header);
    json_write_close(j, '}');
    if (view->events_n == 0) {
        json_write_null(j, "Events");
    } else {
        json_write_open(j, "Events", '[');
        for (size_t i = 0; i < view->events_n; i++) {
            write_message(j, NULL, &view->events[i]->base);
        }
        json_write_close(j, ']');
    }
    json_write_i64(j, "CompactRevision", view->compact_revision);
    json_write_bool(j, "Canceled", view->canceled);
    json_write_bool(j, "Created", false);
    json_write_text(j, "CancelReason", view->cancel_reason);
    json_write_close(j, '}');
    json_line_end(&j);
}

static void json_print_grant(printer_t *self, const Etcdserverpb__LeaseGrantResponse *answer)
{
    json_writer_t *j = json_line_begin(self->out);
    json_write_open(j, NULL, '{');
    header_members(j, answer->header);
    json_write_i64(j, "ID", answer->id);
    json_write_i64(j, "TTL", answer->ttl);
    json_write_text(j, "Error", answer->error);
    json_write_close(j, '}');
    json_line_end(&j);
}

static void json_print_revoke(printer_t *self, int64_t id,
                              const Etcdserverpb__LeaseRevokeResponse *answer)
{
    (void)id;
    print_message(self, &answer->base);
}

static void json_print_keep_alive(printer_t *self,
                                  const Etcdserverpb__LeaseKeepAliveResponse *answer)
{
    json_writer_t *j = json_line_begin(self->out);
    json_write_open(j, NULL, '{');
    header_members(j, answer->header);
    json_write_i64(j, "ID", answer->id);
    json_write_i64(j, "TTL", answer->ttl);
    json_write_close(j, '}');
    json_line_end(&j);
}

static void json_print_time_to_live(printer_t *self,
                                    const Etcdserverpb__LeaseTimeToLiveResponse *answer, bool keys)
{
    (void)keys;
    json_writer_t *j = json_line_begin(self->out);
    json_write_open(j, NULL, '{');
    header_members(j, answer->header);
    json_write_i64(j, "id", answer->id);
    json_write_i64(j, "ttl", answer->ttl);
    json_write_i64(j, "granted-ttl", answer->grantedttl);
    if (answer->n_keys == 0) {
        json_write_null(j, "keys");
    } else {
        json_write_open(j, "keys", '[');
        for (size_t i = 0; i < answer->n_keys; i++) {
            json_write_base64(j, NULL, slice(answer->keys[i].data, answer->keys[i].len));
            json_line_drain(j);
        }
        json_write_close(j, ']');
    }
    json_write_close(j, '}');
    json_line_end(&j);
}

static void json_print_leases(printer_t *self, const Etcdserverpb__LeaseLeasesResponse *answer)
{
    json_writer_t *j = json_line_begin(self->out);
    json_write_open(j, NULL, '{');
    header_members(j, answer->header);
    json_write_open(j, "leases", '[');
    for (size_t i = 0; i < answer->n_leases; i++) {
        json_write_open(j, NULL, '{');
        json_write_i64(j, "id", answer->leases[i]->id);
        json_write_close(j, '}');
        json_line_drain(j);
    }
    json_write_close(j, ']');
    json_write_close(j, '}');
    json_line_end(&j);
}

/* --hex shows the ids of the cluster and its members as strings, in answers about members alone. Those ids come first
 * in their messages. It also shows what is missing or empty. */
static void hex_header(json_writer_t *j, const Etcdserverpb__ResponseHeader *header)
{
    if (header == NULL) {
        json_write_null(j, "header");
        return;
    }
    json_write_open(j, "header", '{');
    json_write_format(j, "cluster_id", "%" PRIx64, header->cluster_id);
    json_write_format(j, "member_id", "%" PRIx64, header->member_id);
    write_fields(j, &header->base, 2);
    json_write_close(j, '}');
}

static void hex_member(json_writer_t *j, const char *name, const Etcdserverpb__Member *member)
{
    if (member == NULL) {
        json_write_null(j, name);
        return;
    }
    json_write_open(j, name, '{');
    json_write_format(j, "ID", "%" PRIx64, member->id);
    write_fields(j, &member->base, 1);
    json_write_close(j, '}');
}

static void hex_members(json_writer_t *j, Etcdserverpb__Member *const *members, size_t n)
{
    json_write_open(j, "members", '[');
    for (size_t i = 0; i < n; i++) {
        hex_member(j, NULL, members[i]);
    }
    json_write_close(j, ']');
}

static void json_print_members(printer_t *self, const Etcdserverpb__MemberListResponse *answer)
{
    if (!self->hex) {
        print_message(self, &answer->base);
        return;
    }
    json_writer_t *j = json_line_begin(self->out);
    json_write_open(j, NULL, '{');
    hex_header(j, answer->header);
    hex_members(j, answer->members, answer->n_members);
    json_write_close(j, '}');
    json_line_end(&j);
}

static void json_print_member_add(printer_t *self, const Etcdserverpb__MemberAddResponse *answer)
{
    if (!self->hex) {
        print_message(self, &answer->base);
        return;
    }
    json_writer_t *j = json_line_begin(self->out);
    json_write_open(j, NULL, '{');
    hex_header(j, answer->header);
    hex_member(j, "member", answer->member);
    hex_members(j, answer->members, answer->n_members);
    json_write_close(j, '}');
    json_line_end(&j);
}

static void json_print_member_change(printer_t *self, const member_change_t *change)
{
    json_print_members(self, change->answer);
}

static void json_print_move_leader(printer_t *self, uint64_t from, uint64_t to,
                                   const Etcdserverpb__MoveLeaderResponse *answer)
{
    (void)from;
    (void)to;
    print_message(self, &answer->base);
}

static void json_print_health(printer_t *self, const endpoint_health_t *items, size_t n)
{
    json_writer_t *j = json_line_begin(self->out);
    if (n == 0) {
        json_write_null(j, NULL);
    } else {
        json_write_open(j, NULL, '[');
        for (size_t i = 0; i < n; i++) {
            json_write_open(j, NULL, '{');
            json_write_text(j, "endpoint", items[i].endpoint);
            json_write_bool(j, "health", items[i].healthy);
            json_write_text(j, "took", items[i].took);
            json_omitempty_text(j, "error", items[i].error);
            json_write_close(j, '}');
        }
        json_write_close(j, ']');
    }
    json_line_end(&j);
}

static void json_print_status(printer_t *self, const endpoint_status_t *items, size_t n)
{
    json_writer_t *j = json_line_begin(self->out);
    if (n == 0) {
        json_write_null(j, NULL);
    } else {
        json_write_open(j, NULL, '[');
        for (size_t i = 0; i < n; i++) {
            json_write_open(j, NULL, '{');
            json_write_text(j, "Endpoint", items[i].endpoint);
            write_message(j, "Status", &items[i].status->base);
            if (items[i].product_version != NULL) {
                json_write_text(j, "QuoralVersion", items[i].product_version);
                json_write_u64(j, "QuoralQuota", items[i].product_quota);
            }
            json_write_close(j, '}');
        }
        json_write_close(j, ']');
    }
    json_line_end(&j);
}

static void json_print_hashkv(printer_t *self, const endpoint_hashkv_t *items, size_t n)
{
    json_writer_t *j = json_line_begin(self->out);
    if (n == 0) {
        json_write_null(j, NULL);
    } else {
        json_write_open(j, NULL, '[');
        for (size_t i = 0; i < n; i++) {
            json_write_open(j, NULL, '{');
            json_write_text(j, "Endpoint", items[i].endpoint);
            write_message(j, "HashKV", &items[i].hash->base);
            json_write_close(j, '}');
        }
        json_write_close(j, ']');
    }
    json_line_end(&j);
}

/* One type reads all lists of names, so its field does not have the name to print. */
static void json_print_auth(printer_t *self, const auth_view_t *view)
{
    if (view->list_name == NULL) {
        print_message(self, view->answer);
        return;
    }
    json_writer_t *j = json_line_begin(self->out);
    json_write_open(j, NULL, '{');
    write_header(j, view->header);
    json_omitempty_texts(j, view->list_name, view->names, view->names_n);
    json_write_close(j, '}');
    json_line_end(&j);
}

static void json_print_alarms(printer_t *self, const Etcdserverpb__AlarmResponse *answer)
{
    print_message(self, &answer->base);
}

static void json_print_file_summary(printer_t *self, const file_summary_t *file)
{
    json_writer_t *j = json_line_begin(self->out);
    json_write_open(j, NULL, '{');
    json_write_u64(j, "hash", file->hash);
    json_write_i64(j, "revision", file->revision);
    json_write_u64(j, "totalKey", file->keys);
    json_write_u64(j, "totalSize", file->bytes);
    json_write_text(j, "version", file->version);
    json_write_close(j, '}');
    json_line_end(&j);
}

static void json_print_file_hashkv(printer_t *self, const file_hashkv_t *hash)
{
    json_writer_t *j = json_line_begin(self->out);
    json_write_open(j, NULL, '{');
    json_write_u64(j, "hash", hash->hash);
    json_write_i64(j, "hashRevision", hash->revision);
    json_write_i64(j, "compactRevision", hash->compacted);
    json_write_close(j, '}');
    json_line_end(&j);
}

const printer_ops_t printer_json = {
    .range = json_print_range,
    .put = json_print_put,
    .del = json_print_del,
    .txn = json_print_txn,
    .watch = json_print_watch,
    .lease_grant = json_print_grant,
    .lease_revoke = json_print_revoke,
    .lease_keep_alive = json_print_keep_alive,
    .lease_time_to_live = json_print_time_to_live,
    .leases = json_print_leases,
    .members = json_print_members,
    .member_add = json_print_member_add,
    .member_change = json_print_member_change,
    .move_leader = json_print_move_leader,
    .alarms = json_print_alarms,
    .auth = json_print_auth,
    .health = json_print_health,
    .status = json_print_status,
    .hashkv = json_print_hashkv,
    .file_summary = json_print_file_summary,
    .file_hashkv = json_print_file_hashkv,
};
