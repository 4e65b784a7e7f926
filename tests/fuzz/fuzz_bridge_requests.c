/* Fuzzes what a client sends to a ZeroMQ --upstream. The first byte selects the size of the reads, and whether the
 * handshake is part of the input. The client must get only whole frames, and must not stay paused without a reason. */
#include "tests/support/bridge_rig.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    bridge_rig_t rig;
    rig_init(&rig);
    bool is_greeted = data[0] & 1;
    size_t step = 1 + (size_t)(data[0] / 2);
    zmtp_peer_t *peer = is_greeted ? rig_connect(&rig) : zmtp_peer_dial(&rig.core.server, 0);
    for (size_t at = 1; at < size && !peer->client->is_closing; at += step) {
        slice_t part = slice(data + at, step < size - at ? step : size - at);
        if (zmtp_server_input(&rig.core.server, peer->client, part, 0) != ZMTP_OK) {
            break;
        }
        rig_step(&rig);
        while (rig.jobs_n > 0 && (peer->client->is_paused || data[at] % 4 == 0)) {
            rig_answer(&rig, data[at] % rig.jobs_n);
            rig_step(&rig);
        }
        assert(!peer->client->is_paused);
    }
    slice_t out = buf_slice(&peer->got);
    zmtp_frame_t frame = {0};
    while (zmtp_read_frame(out, out.len, &frame) == 0) {
        out = slice_skip(out, frame.size);
    }
    assert(!is_greeted || (out.len == 0 && !(frame.flags & ZMTP_MORE)));
    rig_deinit(&rig);
    return 0;
}
