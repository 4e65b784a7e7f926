/* Checks peer_who against peer_codec, which members use. */
#include "messages/peer/peer_codec.h"
#include "messages/peer/peer_who.h"
#include "tests/support/test.h"

TEST(peer_codec_decodes_the_request)
{
    buf_t question = {0};
    peer_frame_t frame;
    peer_who_write(&question);
    assert_int_equal(peer_frame_open(buf_slice(&question), 0, &frame), 0);
    assert_int_equal(frame.kind, PEER_WHO);
    buf_deinit(&question);
}

TEST(only_a_cluster_frame_is_recognized_as_the_response)
{
    const peer_header_t header = {.cluster_id = 5, .from = 2, .incarnation = 3, .level = 9};
    for (int kind = PEER_NONE + 1; kind < PEER_KINDS_COUNT; kind++) {
        peer_msg_t *msg = peer_msg_new((peer_kind_t)kind, 7);
        bytes_t *frame = peer_frame_encode(&header, msg);
        slice_t bytes = bytes_slice(frame);
        assert_int_equal(peer_who_is_answer(bytes), kind == PEER_CLUSTER);
        assert_false(peer_who_is_answer(slice(bytes.data, bytes.len - 1)));
        assert_false(peer_who_is_answer(slice(bytes.data, 4)));
        bytes_unref(&frame);
        peer_msg_free(&msg);
    }
}
