/* Native/Restore at the gateway: the size limits. */
#include <native.pb-c.h>
#include <stdlib.h>

#include "base/buf.h"
#include "base/xalloc.h"
#include "messages/version.h"
#include "tests/support/api_rig.h"
#include "tests/support/test.h"

FIXTURE(NULL, NULL)

static uint64_t ask(api_rig_t *rig, size_t value_bytes)
{
    Quoral__RestoredKey change = QUORAL__RESTORED_KEY__INIT;
    Quoral__RestoredKey *changes[] = {&change};
    Quoral__RestoreRequest request = QUORAL__RESTORE_REQUEST__INIT;
    uint8_t *value = xcalloc(value_bytes + 1, 1);
    change.key = rig_text("/a/1");
    change.value = (ProtobufCBinaryData){.len = value_bytes, .data = value};
    request.prefix = rig_text("/a/");
    request.unchanged_since = 1;
    request.changes = changes;
    request.n_changes = 1;
    uint64_t call = api_rig_unary(rig, METHOD_NATIVE_RESTORE, &request);
    free(value);
    return call;
}

TEST(a_restore_has_a_size_limit_of_its_own)
{
    api_rig_t *rig = api_rig_new_ready();
    api_rig_level(rig, LEVEL_FLOOR);
    uint64_t call = ask(rig, 3 * LIMIT_REQUEST_BYTES); /* above the limit for other requests */
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    msg_free(&msg);
    api_rig_expect_open(rig, call);
    api_rig_expect_error(rig, ask(rig, LIMIT_RESTORE_BYTES), API_REQUEST_TOO_LARGE);
    api_rig_free(&rig);
}

TEST(a_restore_must_fit_the_memory_of_the_smallest_voter)
{
    api_rig_t *rig = api_rig_new_ready();
    api_rig_level(rig, LEVEL_FLOOR);
    rig->memory.smallest_limit = 128 << 20;
    api_rig_expect_error(rig, ask(rig, 8 << 20), API_REQUEST_EXCEEDS_MEMORY);
    ask(rig, 7 << 20);
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    msg_free(&msg);
    api_rig_free(&rig);
}
