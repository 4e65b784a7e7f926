/* Native/Restore at the gateway: the required feature level and the size limit. */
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

TEST(a_restore_needs_its_feature_level)
{
    api_rig_t *rig = api_rig_new_ready();
    api_rig_level(rig, LEVEL_RESTORE - 1);
    api_rig_peers_level(rig, LEVEL_RESTORE - 1);
    api_rig_expect_error(rig, ask(rig, 1), API_NOT_CAPABLE);
    api_rig_level(rig, LEVEL_RESTORE);
    uint64_t call = ask(rig, 3 * LIMIT_REQUEST_BYTES); /* above the limit for other requests */
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    msg_free(&msg);
    api_rig_expect_open(rig, call);
    api_rig_expect_error(rig, ask(rig, LIMIT_RESTORE_BYTES), API_REQUEST_TOO_LARGE);
    api_rig_free(&rig);
}

/* Members of version 0.4.0 stop at an entry with a field that they do not know. */
TEST(a_field_that_some_do_not_know_is_not_proposed_to_them)
{
    enum { CHANGES = 3, KEY = 1, ONLY_CHANGES = 4 };
    api_rig_t *rig = api_rig_new_ready();
    buf_t request = {0}, change = {0};
    buf_field_bytes(&change, KEY, slice_str("/a/1"));
    buf_field_bytes(&request, 1, slice_str("/a/"));
    buf_field_u64(&request, 2, 1);
    buf_field_bytes(&request, CHANGES, buf_slice(&change));
    buf_byte(&request, ONLY_CHANGES << 3); /* encoders leave out a zero, but may write it */
    buf_byte(&request, 0);
    api_rig_level(rig, LEVEL_RESTORE_KEYS - 1);
    api_rig_peers_level(rig, LEVEL_RESTORE_KEYS - 1);
    uint64_t call = api_rig_begin(rig, METHOD_NATIVE_RESTORE);
    api_rig_send_bytes(rig, call, request.data, request.len);
    api_rig_turn(rig);
    api_rig_expect_error(rig, call, API_NOT_CAPABLE);
    buf_deinit(&change);
    buf_deinit(&request);
    api_rig_free(&rig);
}

TEST(a_restore_must_fit_the_memory_of_the_smallest_voter)
{
    api_rig_t *rig = api_rig_new_ready();
    api_rig_level(rig, LEVEL_RESTORE);
    rig->memory.smallest_limit = 128 << 20;
    api_rig_expect_error(rig, ask(rig, 8 << 20), API_REQUEST_EXCEEDS_MEMORY);
    ask(rig, 7 << 20);
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    msg_free(&msg);
    api_rig_free(&rig);
}
