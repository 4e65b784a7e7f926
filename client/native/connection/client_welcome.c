#include "client/native/connection/client_welcome.h"

#include "base/wire.h"
#include "messages/field_numbers.h"
#include "base/time/time_units.h"

enum { MS_MAX = 3600000 };

slice_t client_hello_body(void)
{
    static const uint8_t body[] = {
        PB_NATIVE_HELLO_ACCEPTS_PARTS << 3, true, PB_NATIVE_HELLO_AWAITS_HISTORY << 3, true,
        PB_NATIVE_HELLO_RETRIES << 3,       true, PB_NATIVE_HELLO_LEAVES_ON_STOP << 3, true,
        PB_NATIVE_HELLO_RECALLS << 3,       true};
    return slice(body, sizeof body);
}

static void take_number(client_welcome_t *out, const wire_field_t *field)
{
    uint64_t ms = field->value < MS_MAX ? field->value : MS_MAX;
    switch (field->number) {
    case PB_NATIVE_WELCOME_CLUSTER_ID: out->member.cluster_id = field->value; break;
    case PB_NATIVE_WELCOME_MEMBER_ID: out->member.member_id = field->value; break;
    case PB_NATIVE_WELCOME_HEARTBEAT_MS: out->heartbeat_us = ms * US_PER_MS; break;
    case PB_NATIVE_WELCOME_CALLS_MAX:
        out->calls_max = field->value < SIZE_MAX ? (size_t)field->value : SIZE_MAX;
        break;
    case PB_NATIVE_WELCOME_WINDOW_BYTES: out->window = field->value; break;
    case PB_NATIVE_WELCOME_PROGRESS_MS: out->member.progress_us = ms * US_PER_MS; break;
    case PB_NATIVE_WELCOME_PUBLISH_PORT:
        out->member.publish_port = field->value <= UINT16_MAX ? (uint16_t)field->value : 0;
        break;
    case PB_NATIVE_WELCOME_PUBLISHER_ID: out->member.publisher_id = field->value; break;
    case PB_NATIVE_WELCOME_HISTORY_ID: out->member.history_id = field->value; break;
    case PB_NATIVE_WELCOME_IS_UNAVAILABLE: out->is_unavailable = field->value != 0; break;
    case PB_NATIVE_WELCOME_IS_STOPPING: out->is_stopping = field->value != 0; break;
    case PB_NATIVE_WELCOME_ACCEPTS_RECALL: out->member.accepts_recall = field->value != 0; break;
    case PB_NATIVE_WELCOME_LISTS_ENDPOINTS: out->member.lists_endpoints = field->value != 0; break;
    default: break;
    }
}

static void take_url(client_welcome_t *out, slice_t url)
{
    client_member_t *member = &out->member;
    bool fits = url.len < sizeof member->publish_url && !memchr(url.data, 0, url.len);
    if (fits && !member->publish_url[0]) { /* the first one */
        memcpy(member->publish_url, url.data, url.len);
    }
}

int client_welcome_read(slice_t body, client_welcome_t *out)
{
    *out = (client_welcome_t){0};
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&body, &field)) == 0) {
        if (field.type == 0) {
            take_number(out, &field);
        } else if (field.type == 2 && field.number == PB_NATIVE_WELCOME_PUBLISH_URLS &&
                   field.data.len > 0) {
            take_url(out, field.data);
        }
    }
    bool is_usable = out->heartbeat_us > 0 && out->calls_max > 0 && out->window >= 4;
    if (out->member.progress_us == 0) {
        out->member.progress_us = out->heartbeat_us;
    }
    return rc == WIRE_END && is_usable ? 0 : 1;
}
