#include "actors/gateway/web/event_text.h"

#include <inttypes.h>

#include "base/text/json_writer.h"
#include "base/text/utf8.h"
#include "base/wire.h"
#include "messages/actor/msg.h"
#include "messages/field_numbers.h"
#include "messages/zmq/native_event.h"

void event_text_deinit(event_text_t *self)
{
    buf_deinit(&self->changes);
    buf_deinit(&self->details);
}

void event_text_shrink(event_text_t *self)
{
    enum { KEPT_BYTES = 1024 };
    if (self->changes.len == 0 && self->changes.capacity > KEPT_BYTES) {
        buf_deinit(&self->changes);
    }
}

/* Valid UTF-8 is written as text. Other bytes get a different member name, so that clients cannot confuse the two. */
static void put_bytes(json_writer_t *json, const char *name, const char *base64_name, slice_t bytes)
{
    if (utf8_is_valid(bytes)) {
        json_write_slice(json, name, bytes);
    } else {
        json_write_base64(json, base64_name, bytes);
    }
}

/* Writes all fields except the key. The lease is a string because JavaScript numbers are exact only up to 2^53. */
static void put_record(json_writer_t *json, const native_kv_t *kv)
{
    put_bytes(json, "value", "value_base64", kv->value);
    json_write_i64(json, "create_revision", kv->create_revision);
    json_write_i64(json, "mod_revision", kv->mod_revision);
    json_write_i64(json, "version", kv->version);
    if (kv->lease) {
        json_write_format(json, "lease", "%" PRId64, kv->lease);
    }
}

/* Returns why a key was removed, or NULL if that is unknown. */
static const char *cause_of(slice_t details)
{
    static const char *const names[] = {[REMOVAL_UNKNOWN] = NULL,
                                        [REMOVAL_DELETED] = "asked",
                                        [REMOVAL_REVOKED] = "revoked",
                                        [REMOVAL_EXPIRED] = "expired"};
    removal_t removal;
    (void)native_details_read(details, &removal);
    return names[removal.cause];
}

/* `cause` is the reason for a deletion, or NULL. */
static void put_change(buf_t *out, const native_change_t *change, const char *cause)
{
    json_writer_t json = {.out = out, .needs_comma = out->len > 0};
    json_write_open(&json, NULL, '{');
    json_write_text(&json, "type", change->is_delete ? "delete" : "put");
    put_bytes(&json, "key", "key_base64", change->kv.key);
    if (!change->is_delete) {
        put_record(&json, &change->kv);
    } else if (cause) {
        json_write_text(&json, "cause", cause);
    }
    if (change->has_previous) {
        json_write_open(&json, "previous", '{');
        put_record(&json, &change->previous);
        json_write_close(&json, '}');
    }
    json_write_close(&json, '}');
}

static void put_details(buf_t *out, slice_t details)
{
    json_writer_t json = {.out = out};
    wire_field_t field;
    while (wire_next(&details, &field) == 0) {
        if (field.number == PB_NATIVE_DETAILS_TIME_MS) {
            json_write_u64(&json, "time_ms", field.value);
        } else if (field.number == PB_NATIVE_DETAILS_USER) {
            json_write_slice(&json, "user", field.data);
        } else if (field.number == PB_NATIVE_DETAILS_ADDRESS) {
            json_write_slice(&json, "address", field.data);
        }
    }
}

bool event_text_change(event_text_t *self, slice_t event)
{
    native_change_t change;
    wire_field_t first = {0};
    slice_t rest = event;
    bool has_details = wire_next(&rest, &first) == 0 && first.number == WATCH_EVENT_DETAILS;
    if (native_change_read(has_details ? rest : event, &change)) {
        return true; /* cannot happen, because this member encoded the event */
    }
    if (self->is_open && change.kv.mod_revision != self->revision) {
        return false;
    }
    if (!self->is_open) {
        self->is_open = true;
        self->revision = change.kv.mod_revision;
        buf_clear(&self->details);
        put_details(&self->details, has_details ? first.data : slice(NULL, 0));
    }
    put_change(&self->changes, &change, cause_of(has_details ? first.data : slice(NULL, 0)));
    return true;
}

void event_text_begin_snapshot(event_text_t *self, const char *reason, int64_t revision)
{
    self->is_open = true;
    self->reset = reason;
    self->revision = revision;
    buf_clear(&self->changes);
    buf_clear(&self->details);
}

void event_text_key(event_text_t *self, slice_t kv)
{
    native_change_t change = {0};
    if (native_kv_read(kv, &change.kv) == 0) {
        put_change(&self->changes, &change, NULL);
    }
}

void event_text_flush(event_text_t *self, bool has_all, buf_t *out)
{
    if (has_all || self->reset) {
        buf_printf(out, "id: %" PRId64 "\n", has_all ? self->revision : 0);
    }
    json_writer_t json = {.out = out};
    buf_text(out, "data: ");
    json_write_open(&json, NULL, '{');
    json_write_i64(&json, "revision", self->revision);
    json_write_format(&json, "cluster_id", "%" PRIu64, self->cluster_id);
    if (self->details.len > 0) {
        buf_append(json_write_raw(&json, NULL), self->details.data, self->details.len);
    }
    if (self->reset) {
        json_write_text(&json, "reset", self->reset);
        self->reset = NULL;
    }
    json_write_open(&json, "changes", '[');
    buf_append(out, self->changes.data, self->changes.len);
    json_write_close(&json, ']');
    if (!has_all) {
        json_write_bool(&json, "more", true);
    }
    json_write_close(&json, '}');
    buf_text(out, "\n\n");
    buf_clear(&self->changes);
    self->is_open = !has_all;
}
