#include "actors/gateway/api/watch_response.h"

#include <inttypes.h>

#include "base/xalloc.h"
#include "messages/field_numbers.h"

static const struct {
    api_error_t error;
    const char *reason;
} auth_reasons[] = {
    {API_PERMISSION_DENIED,
     "rpc error: code = PermissionDenied desc = etcdserver: permission denied"},
    {API_USER_EMPTY, "rpc error: code = InvalidArgument desc = etcdserver: user name is empty"},
    {API_AUTH_OLD_REVISION,
     "rpc error: code = InvalidArgument desc = etcdserver: revision of auth store is old"},
    {API_INVALID_AUTH_TOKEN,
     "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token"},
};

const char *watch_cancel_reason(api_error_t error)
{
    for (size_t i = 0; i < sizeof auth_reasons / sizeof *auth_reasons; i++) {
        if (auth_reasons[i].error == error) {
            return auth_reasons[i].reason;
        }
    }
    return api_error_text(error);
}

char *watch_too_large_reason(int64_t revision)
{
    return xasprintf("quoral: the events of revision %" PRId64
                     " are larger than --max-response-bytes or the free memory: watch with the "
                     "fragment option, or read the keys again and watch from there",
                     revision);
}

api_error_t watch_cancel_error(slice_t reason)
{
    for (size_t i = 0; i < sizeof auth_reasons / sizeof *auth_reasons; i++) {
        if (slice_equal(reason, slice_str(auth_reasons[i].reason))) {
            return auth_reasons[i].error;
        }
    }
    return API_NONE;
}

bytes_t *watch_response_encode(const watch_response_t *response, const header_t *header,
                               uint64_t term)
{
    buf_t head = {0};
    header_append(header, &head, response->revision, term);
    buf_field_u64(&head, PB_WATCH_RESPONSE_WATCH_ID, (uint64_t)response->watch_id);
    buf_field_u64(&head, PB_WATCH_RESPONSE_CREATED, response->created);
    buf_field_u64(&head, PB_WATCH_RESPONSE_CANCELED, response->canceled);
    buf_field_u64(&head, PB_WATCH_RESPONSE_COMPACT_REVISION, (uint64_t)response->compact_revision);
    if (response->cancel_reason) {
        buf_field_bytes(&head, PB_WATCH_RESPONSE_CANCEL_REASON, slice_str(response->cancel_reason));
    }
    buf_field_u64(&head, PB_WATCH_RESPONSE_FRAGMENT, response->fragment);
    uint8_t *data = NULL;
    bytes_t *message = bytes_alloc(head.len + response->events.len, &data);
    memcpy(data, head.data, head.len);
    if (response->events.len) {
        memcpy(data + head.len, response->events.data, response->events.len);
    }
    buf_deinit(&head);
    return message;
}
