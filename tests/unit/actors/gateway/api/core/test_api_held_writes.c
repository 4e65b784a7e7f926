/* Writes that an alarm would reject wait for a read index, and so for a leader. Their memory is bounded like that of
 * proposals. */
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/version.h"
#include "tests/support/api_rig.h"
#include "tests/support/test.h"

enum { FIT = 10, VALUE_BYTES = 1 << 20 };

static uint64_t put(api_rig_t *rig, uint8_t *value)
{
    Etcdserverpb__PutRequest request = ETCDSERVERPB__PUT_REQUEST__INIT;
    request.key = (ProtobufCBinaryData){.data = value, .len = 1};
    request.value = (ProtobufCBinaryData){.data = value, .len = VALUE_BYTES};
    return api_rig_unary(rig, METHOD_PUT, &request);
}

TEST(held_writes_use_bounded_memory)
{
    api_rig_t *rig = api_rig_new_ready();
    uint8_t *value = xcalloc(1, VALUE_BYTES);
    api_rig_level(rig, LEVEL_ALARMS);
    api_rig_alarm(rig, (alarm_t){.member_id = 1, .type = ALARM_NOSPACE}, true);
    api_rig_role(rig, ROLE_FOLLOWER, 0);
    rig->memory.limit = 256 << 20;
    rig->memory.allocated = 165 << 20; /* leaves 11 MiB for requests */
    uint64_t first = put(rig, value);
    uint64_t last = first;
    for (size_t i = 0; i < FIT; i++) {
        api_rig_expect_open(rig, last);
        last = put(rig, value);
    }
    api_rig_expect_error(rig, last, API_TOO_MANY_REQUESTS);
    api_call_cancel(rig->api, first); /* frees budget for another write */
    api_rig_expect_open(rig, put(rig, value));
    api_rig_expect_error(rig, put(rig, value), API_TOO_MANY_REQUESTS);
    api_rig_role(rig, ROLE_LEADER, RIG_MEMBER_ID);
    api_rig_serve(rig); /* all are refused */
    uint64_t next = put(rig, value);
    api_rig_serve(rig);
    api_rig_expect_error(rig, next, API_NO_SPACE);
    free(value);
    api_rig_free(&rig);
}
