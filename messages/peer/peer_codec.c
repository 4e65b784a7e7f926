/* The format is a table (peer_fields.h). One pair of functions writes and reads all kinds of messages, straight from
 * and into peer_msg_t: no structs in between and no allocation but for what the message keeps. */
#include "messages/peer/peer_codec.h"

#include <assert.h>
#include <stdlib.h>

#include "base/buf.h"
#include "base/encoding/crc32c.h"
#include "base/little_endian.h"
#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/limits.h"
#include "messages/peer/peer_fields.h"
#include "messages/raft_log/configuration.h"
#include "messages/raft_log/entry_time.h"

/* The byte behind the checksum is FRAME_VERSION and the feature level that a reader needs. */
enum { CRC_BYTES = 4, PREFIX_BYTES = CRC_BYTES + 1, FRAME_VERSION = 1 };

const char *peer_frame_error(int outcome)
{
    switch (outcome) {
    case PEER_FRAME_DAMAGED: return "checksum mismatch";
    case PEER_FRAME_VERSION: return "unknown version";
    default: return "malformed message";
    }
}

/* ---- writing: the same functions measure, without a place to write to ---- */

typedef struct {
    uint8_t *out; /* NULL = only counting */
    size_t len;
} pen_t;

static void put_varint(pen_t *pen, uint64_t value)
{
    pen->len += pen->out ? varint_write(pen->out + pen->len, value) : varint_size(value);
}

static void put_tag(pen_t *pen, uint32_t number, unsigned type)
{
    put_varint(pen, (uint64_t)number << 3 | type);
}

static void put_number(pen_t *pen, uint32_t number, uint64_t value)
{
    if (value) {
        put_tag(pen, number, WIRE_VARINT);
        put_varint(pen, value);
    }
}

static void put_fixed(pen_t *pen, uint32_t number, uint64_t value, size_t size)
{
    if (!value) {
        return;
    }
    put_tag(pen, number, size == 8 ? WIRE_FIXED64 : WIRE_FIXED32);
    if (pen->out) {
        write_le(pen->out + pen->len, value, size);
    }
    pen->len += size;
}

static void put_bytes(pen_t *pen, uint32_t number, slice_t value)
{
    if (value.len == 0) {
        return;
    }
    put_tag(pen, number, WIRE_LEN);
    put_varint(pen, value.len);
    if (pen->out) {
        memcpy(pen->out + pen->len, value.data, value.len);
    }
    pen->len += value.len;
}

static void put_entry_fields(pen_t *pen, const entry_t *entry)
{
    put_number(pen, PB_PEER_ENTRY_TERM, entry->term);
    put_number(pen, PB_PEER_ENTRY_TYPE, entry->type);
    put_bytes(pen, PB_PEER_ENTRY_PAYLOAD, bytes_slice(entry->payload));
    put_number(pen, PB_PEER_ENTRY_TIME_MS, entry->time_ms);
}

static void put_entries(pen_t *pen, uint32_t number, const entries_t *entries)
{
    for (size_t i = 0; i < entries->count; i++) {
        pen_t measure = {0};
        put_entry_fields(&measure, &entries->items[i]);
        put_tag(pen, number, WIRE_LEN);
        put_varint(pen, measure.len);
        put_entry_fields(pen, &entries->items[i]);
    }
}

static void put_proposal_fields(pen_t *pen, const proposal_t *proposal)
{
    put_number(pen, PB_PEER_PROPOSAL_TYPE, proposal->type);
    put_bytes(pen, PB_PEER_PROPOSAL_PAYLOAD, bytes_slice(proposal->payload));
}

static void put_items(pen_t *pen, uint32_t number, const peer_propose_t *propose)
{
    for (size_t i = 0; i < propose->count; i++) {
        pen_t measure = {0};
        put_proposal_fields(&measure, &propose->items[i]);
        put_tag(pen, number, WIRE_LEN);
        put_varint(pen, measure.len);
        put_proposal_fields(pen, &propose->items[i]);
    }
}

static const void *place_of(const peer_msg_t *msg, const peer_field_t *field)
{
    return (const char *)msg + field->offset;
}

/* As protobuf writes an int64: its two's complement. */
static uint64_t signed_at(const int64_t *place)
{
    return (uint64_t)*place;
}

static void put_field(pen_t *pen, const peer_msg_t *msg, const peer_field_t *field)
{
    const void *place = place_of(msg, field);
    switch (field->type) {
    case NUMBER: put_number(pen, field->number, *(const uint64_t *)place); break;
    case SIGNED: put_number(pen, field->number, signed_at(place)); break;
    case FLAG: put_number(pen, field->number, *(const bool *)place); break;
    case CHECKSUM: put_fixed(pen, field->number, *(const uint32_t *)place, 4); break;
    case LEASE_OP: put_number(pen, field->number, *(const lease_op_t *)place); break;
    case ERROR_TEXT:
        put_bytes(pen, field->number, slice_str(api_error_text(*(const api_error_t *)place)));
        break;
    case BYTES:
    case IDS:
    case MEMBERS: put_bytes(pen, field->number, bytes_slice(*(bytes_t *const *)place)); break;
    case ENTRIES: put_entries(pen, field->number, place); break;
    case ITEMS: put_items(pen, field->number, place); break;
    }
}

static void put_content(pen_t *pen, const peer_msg_t *msg)
{
    const peer_content_t *content = &peer_contents[msg->kind];
    for (size_t i = 0; i < content->count; i++) {
        put_field(pen, msg, &content->fields[i]);
    }
}

static void put_frame(pen_t *pen, const peer_header_t *header, const peer_msg_t *msg,
                      size_t content_len)
{
    put_fixed(pen, PB_PEER_FRAME_CLUSTER_ID, header->cluster_id, 8);
    put_fixed(pen, PB_PEER_FRAME_FROM, header->from, 8);
    put_fixed(pen, PB_PEER_FRAME_TO, header->to, 8);
    put_fixed(pen, PB_PEER_FRAME_INCARNATION, header->incarnation, 8);
    put_number(pen, PB_PEER_FRAME_TERM, msg->term);
    put_number(pen, PB_PEER_FRAME_KIND, msg->kind);
    if (peer_contents[msg->kind].number) { /* written even when empty */
        put_tag(pen, peer_contents[msg->kind].number, WIRE_LEN);
        put_varint(pen, content_len);
    }
}

static void put_tail(pen_t *pen, const peer_header_t *header)
{
    put_number(pen, PB_PEER_FRAME_LEVEL, header->level);
    put_fixed(pen, PB_PEER_FRAME_HISTORY_ID, header->history_id, 8);
}

static uint8_t needed_version(const peer_msg_t *msg)
{
    uint64_t level = peer_msg_level(msg);
    return (uint8_t)(FRAME_VERSION + (level < PEER_FRAME_ANY_LEVEL ? level : PEER_FRAME_ANY_LEVEL));
}

bytes_t *peer_frame_encode(const peer_header_t *header, const peer_msg_t *msg)
{
    assert(msg->kind > PEER_NONE && msg->kind < PEER_KINDS_COUNT);
    pen_t content = {0};
    pen_t head = {0};
    put_content(&content, msg);
    put_frame(&head, header, msg, content.len);
    pen_t tail = {0};
    put_tail(&tail, header);
    size_t size = PREFIX_BYTES + head.len + content.len + tail.len;
    if (size > LIMIT_PEER_FRAME_BYTES) {
        return NULL;
    }
    uint8_t *data = NULL;
    bytes_t *frame = bytes_alloc(size, &data);
    pen_t pen = {.out = data, .len = PREFIX_BYTES};
    data[CRC_BYTES] = needed_version(msg);
    put_frame(&pen, header, msg, content.len);
    put_content(&pen, msg);
    put_tail(&pen, header);
    assert(pen.len == size);
    uint32_t crc = crc32c(0, data + CRC_BYTES, size - CRC_BYTES);
    write_le(data, crc, CRC_BYTES);
    return frame;
}

/* ---- reading: the head ---- */

static int take_head_field(const wire_field_t *field, peer_frame_t *frame, uint32_t *content)
{
    static const uint8_t types[] = {
        [PB_PEER_FRAME_CLUSTER_ID] = WIRE_FIXED64, [PB_PEER_FRAME_FROM] = WIRE_FIXED64,
        [PB_PEER_FRAME_TO] = WIRE_FIXED64,         [PB_PEER_FRAME_INCARNATION] = WIRE_FIXED64,
        [PB_PEER_FRAME_TERM] = WIRE_VARINT,        [PB_PEER_FRAME_KIND] = WIRE_VARINT,
    };
    if (field->number == PB_PEER_FRAME_LEVEL) {
        frame->header.level = field->value;
        return field->type == WIRE_VARINT ? 0 : PEER_FRAME_MALFORMED;
    }
    if (field->number == PB_PEER_FRAME_HISTORY_ID) {
        frame->header.history_id = field->value;
        return field->type == WIRE_FIXED64 ? 0 : PEER_FRAME_MALFORMED;
    }
    if (field->number > FRAME_CONTENT_LAST) {
        return 0; /* of a later version */
    }
    if (field->number >= FRAME_CONTENT_FIRST) {
        if (field->type != WIRE_LEN || *content) {
            return PEER_FRAME_MALFORMED;
        }
        *content = field->number;
        frame->content = field->data;
        return 0;
    }
    if (field->type != types[field->number]) {
        return PEER_FRAME_MALFORMED;
    }
    switch (field->number) {
    case PB_PEER_FRAME_CLUSTER_ID: frame->header.cluster_id = field->value; break;
    case PB_PEER_FRAME_FROM: frame->header.from = field->value; break;
    case PB_PEER_FRAME_TO: frame->header.to = field->value; break;
    case PB_PEER_FRAME_INCARNATION: frame->header.incarnation = field->value; break;
    case PB_PEER_FRAME_TERM: frame->term = field->value; break;
    default:
        if (field->value >= PEER_KINDS_COUNT) {
            return PEER_FRAME_MALFORMED;
        }
        frame->kind = (peer_kind_t)field->value;
    }
    return 0;
}

int peer_frame_open(slice_t bytes, uint64_t level, peer_frame_t *frame)
{
    *frame = (peer_frame_t){.kind = PEER_NONE};
    if (bytes.len < PREFIX_BYTES || bytes.len > LIMIT_PEER_FRAME_BYTES) {
        return PEER_FRAME_MALFORMED;
    }
    uint32_t crc = crc32c(0, bytes.data + CRC_BYTES, bytes.len - CRC_BYTES);
    if (read_le(bytes.data, CRC_BYTES) != crc) {
        return PEER_FRAME_DAMAGED;
    }
    uint64_t version = bytes.data[CRC_BYTES];
    if (version < FRAME_VERSION || version - FRAME_VERSION > level) {
        return PEER_FRAME_VERSION;
    }
    slice_t rest = slice(bytes.data + PREFIX_BYTES, bytes.len - PREFIX_BYTES);
    wire_field_t field;
    uint32_t content = 0;
    int rc;
    while ((rc = wire_next(&rest, &field)) == 0) {
        if (take_head_field(&field, frame, &content)) {
            return PEER_FRAME_MALFORMED;
        }
    }
    if (rc != WIRE_END || frame->kind == PEER_NONE ||
        content != peer_contents[frame->kind].number || frame->header.from == 0 ||
        frame->term > LIMIT_PEER_NUMBER) {
        return PEER_FRAME_MALFORMED;
    }
    return 0;
}

/* ---- reading: the content ---- */

static bool take_type(const wire_field_t *field, entry_type_t *type)
{
    *type = field->value == ENTRY_CONFIGURATION ? ENTRY_CONFIGURATION : ENTRY_NORMAL;
    return field->type == WIRE_VARINT && field->value <= ENTRY_CONFIGURATION;
}

static bool take_payload(const wire_field_t *field, slice_t *payload)
{
    *payload = field->data;
    return field->type == WIRE_LEN && field->data.len <= LIMIT_WAL_RECORD_BYTES;
}

static bytes_t *bytes_of(slice_t payload)
{
    return payload.len ? bytes_new(payload.data, payload.len) : NULL;
}

static bool is_configuration(slice_t encoded)
{
    configuration_t configuration = {0};
    bool fine = encoded.len > 0 && encoded.len <= LIMIT_WAL_CONFIGURATION_BYTES &&
                configuration_decode(&configuration, encoded) == 0;
    configuration_deinit(&configuration);
    return fine;
}

static bool take_entry(slice_t rest, entries_t *entries)
{
    entry_t entry = {.type = ENTRY_NORMAL};
    slice_t payload = {0};
    wire_field_t field;
    int rc;
    while ((rc = wire_next(&rest, &field)) == 0) {
        bool fine = true;
        switch (field.number) {
        case PB_PEER_ENTRY_TERM:
            entry.term = field.value;
            fine = field.type == WIRE_VARINT;
            break;
        case PB_PEER_ENTRY_TYPE: fine = take_type(&field, &entry.type); break;
        case PB_PEER_ENTRY_PAYLOAD: fine = take_payload(&field, &payload); break;
        case PB_PEER_ENTRY_TIME_MS:
            entry.time_ms = field.value;
            fine = field.type == WIRE_VARINT && entry_time_is_valid(field.value);
            break;
        default: break; /* of a later version */
        }
        if (!fine) {
            return false;
        }
    }
    if (rc != WIRE_END || entries->count == LIMIT_APPEND_ENTRIES ||
        (entry.type == ENTRY_CONFIGURATION && !is_configuration(payload))) {
        return false;
    }
    entry.payload = bytes_of(payload);
    entries_append(entries, &entry);
    bytes_unref(&entry.payload);
    return true;
}

static bool take_item(slice_t rest, peer_propose_t *propose)
{
    proposal_t item = {.type = ENTRY_NORMAL};
    slice_t payload = {0};
    wire_field_t field;
    int rc;
    while ((rc = wire_next(&rest, &field)) == 0) {
        if ((field.number == PB_PEER_PROPOSAL_TYPE && !take_type(&field, &item.type)) ||
            (field.number == PB_PEER_PROPOSAL_PAYLOAD && !take_payload(&field, &payload))) {
            return false;
        }
    }
    if (rc != WIRE_END || payload.len == 0 || propose->count == LIMIT_FORWARD_ITEMS) {
        return false;
    }
    if ((propose->count & (propose->count - 1)) == 0) { /* room is the next power of two */
        size_t room = propose->count ? propose->count * 2 : 1;
        propose->items = xrealloc(propose->items, room * sizeof *propose->items);
    }
    item.payload = bytes_of(payload);
    propose->items[propose->count++] = item;
    return true;
}

/* A text that this version does not know is something that a client may try again. */
static api_error_t error_of(slice_t text)
{
    for (int error = 0; error < API_ERRORS_COUNT; error++) {
        if (slice_equal(text, slice_str(api_error_text((api_error_t)error)))) {
            return (api_error_t)error;
        }
    }
    return API_UNHEALTHY;
}

/* When a field is repeated the last one counts. */
static bool take_bytes(bytes_t **place, slice_t value)
{
    bytes_unref(place);
    *place = bytes_of(value);
    return true;
}

static unsigned wire_type_of(peer_field_type_t type)
{
    switch (type) {
    case NUMBER:
    case SIGNED:
    case FLAG:
    case LEASE_OP: return WIRE_VARINT;
    case CHECKSUM: return WIRE_FIXED32;
    default: return WIRE_LEN;
    }
}

static bool take_field(const wire_field_t *wire, const peer_field_t *field, peer_msg_t *msg)
{
    void *place = (char *)msg + field->offset;
    if (wire->type != wire_type_of(field->type)) {
        return false;
    }
    switch (field->type) {
    case NUMBER: *(uint64_t *)place = wire->value; return wire->value <= LIMIT_PEER_NUMBER;
    case SIGNED: *(int64_t *)place = (int64_t)wire->value; return true;
    case FLAG: *(bool *)place = wire->value != 0; return true;
    case CHECKSUM: *(uint32_t *)place = (uint32_t)wire->value; return true;
    case LEASE_OP:
        *(lease_op_t *)place = (lease_op_t)wire->value;
        return wire->value <= LEASE_OP_LIST;
    case ERROR_TEXT: *(api_error_t *)place = error_of(wire->data); return true;
    case MEMBERS: return is_configuration(wire->data) && take_bytes((bytes_t **)place, wire->data);
    case IDS: return wire->data.len % 8 == 0 && take_bytes((bytes_t **)place, wire->data);
    case BYTES: return take_bytes((bytes_t **)place, wire->data);
    case ENTRIES: return take_entry(wire->data, place);
    case ITEMS: return take_item(wire->data, place);
    }
    return false;
}

static bool take_content(slice_t rest, const peer_content_t *content, peer_msg_t *msg)
{
    wire_field_t wire;
    int rc;
    while ((rc = wire_next(&rest, &wire)) == 0) {
        for (size_t i = 0; i < content->count; i++) {
            if (content->fields[i].number == wire.number &&
                !take_field(&wire, &content->fields[i], msg)) {
                return false;
            }
        }
    }
    return rc == WIRE_END;
}

/* Entries get their indexes; their terms must be what a log of this term may hold. */
static bool finish_append(peer_append_t *append, uint64_t term)
{
    uint64_t last_term = append->prev_term;
    if (last_term > term || (append->prev_index == 0) != (append->prev_term == 0)) {
        return false;
    }
    for (size_t i = 0; i < append->entries.count; i++) {
        entry_t *entry = &append->entries.items[i];
        if (entry->term == 0 || entry->term < last_term || entry->term > term) {
            return false;
        }
        entry->index = append->prev_index + 1 + i;
        last_term = entry->term;
    }
    return true;
}

/* What the fields alone cannot tell. */
static bool is_complete(peer_msg_t *msg)
{
    switch (msg->kind) {
    case PEER_APPEND: return finish_append(&msg->u.append, msg->term);
    case PEER_SNAP_META:
        return msg->u.snap_meta.configuration && msg->u.snap_meta.index > 0 &&
               msg->u.snap_meta.log_term > 0 && msg->u.snap_meta.log_term <= msg->term;
    case PEER_CLUSTER: return msg->u.cluster.configuration != NULL;
    default: return true;
    }
}

int peer_frame_decode(const peer_frame_t *frame, peer_msg_t **msg_p)
{
    peer_msg_t *msg = peer_msg_new(frame->kind, frame->term);
    msg->incarnation = frame->header.incarnation;
    if (!take_content(frame->content, &peer_contents[frame->kind], msg) || !is_complete(msg)) {
        peer_msg_free(&msg);
        return PEER_FRAME_MALFORMED;
    }
    *msg_p = msg;
    return 0;
}
