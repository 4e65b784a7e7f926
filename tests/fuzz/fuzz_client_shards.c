/* Fuzzes shard assignment with arbitrary keys and values under a service's shard prefix, interleaved with responses,
 * failures and pauses. The events reported to the program and the requests sent to the server must be consistent with
 * the ownership of each shard. */
#include <assert.h>

#include "client/native/services/client_shards.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

enum { SHARDS = 9, TTL_S = 10 };

typedef struct {
    const uint8_t *data;
    size_t len;
    client_shards_t *shards;
    uint64_t now_us;
    int64_t revision;
    int64_t leases;
    int64_t held[SHARDS]; /* the program's token, or 0 if not owned */
    bool is_asked;
    client_lease_want_t lease_asked;
} run_t;

static slice_t take(run_t *run, size_t len)
{
    slice_t part = slice(run->data, len < run->len ? len : run->len);
    run->data += part.len;
    run->len -= part.len;
    return part;
}

static uint8_t take_byte(run_t *run)
{
    slice_t part = take(run, 1);
    return part.len ? part.data[0] : 0;
}

/* Applies a random change, usually to a well-formed key. */
static void change(run_t *run)
{
    static const char *const known[] = {"count", "instances/i1", "instances/i2", "0", "1", "8"};
    uint8_t dice = take_byte(run);
    buf_t key = {0};
    client_shards_prefix(&key, "s");
    if (dice % 8 < 6) {
        buf_text(&key, known[dice % 8]);
    } else {
        slice_t rest = take(run, take_byte(run) % 16);
        buf_append(&key, rest.data, rest.len);
    }
    client_shards_change_t seen = {.deleted = dice & 8,
                                   .key = buf_slice(&key),
                                   .value =
                                       dice & 16 ? slice_str("9") : take(run, take_byte(run) % 16),
                                   .create_revision = ++run->revision,
                                   .mod_revision = run->revision,
                                   .lease = dice & 32 ? run->leases : take_byte(run)};
    client_shards_change(run->shards, &seen, run->now_us);
    client_shards_revision(run->shards, run->revision);
    buf_deinit(&key);
}

static void answer(run_t *run)
{
    uint8_t dice = take_byte(run);
    client_lease_t *lease = client_shards_lease(run->shards);
    if (run->lease_asked != CLIENT_LEASE_WANTS_NOTHING) {
        run->leases += run->lease_asked == CLIENT_LEASE_WANTS_GRANT;
        if (dice & 1) {
            client_lease_failed(lease, run->now_us, GRPC_UNAVAILABLE);
        } else {
            client_lease_answered(lease, run->now_us, run->leases, dice & 2 ? 0 : TTL_S);
        }
        run->lease_asked = CLIENT_LEASE_WANTS_NOTHING;
    }
    if (run->is_asked && dice & 4) {
        client_shards_failed(run->shards, run->now_us);
    } else if (run->is_asked) {
        client_shards_answered(run->shards, run->now_us, dice & 8, run->revision);
    }
    run->is_asked = false;
}

static void check_want(run_t *run)
{
    client_shards_want_t want;
    const client_shards_view_t *view = client_shards_view(run->shards);
    if (run->is_asked || !client_shards_want(run->shards, run->now_us, &want)) {
        return;
    }
    run->is_asked = true;
    assert(want.n <= CLIENT_SHARDS_AT_ONCE);
    for (size_t i = 0; i < want.n; i++) {
        assert(want.shards[i] < SHARDS);
        if (want.kind == CLIENT_SHARDS_WANTS_CLAIM) {
            assert(view->owners[want.shards[i]].token == 0);
        } else {
            assert(run->held[want.shards[i]] != want.tokens[i]);
        }
    }
}

static void step(run_t *run)
{
    client_shards_step(run->shards, run->now_us);
    client_shards_event_t event;
    while (client_shards_event(run->shards, &event)) {
        int64_t *held = &run->held[event.shard];
        assert(*held == (event.kind == CLIENT_SHARDS_OWNED ? 0 : event.token));
        *held = event.kind == CLIENT_SHARDS_LOST ? 0 : event.token;
    }
    if (run->lease_asked == CLIENT_LEASE_WANTS_NOTHING) {
        run->lease_asked = client_lease_want(client_shards_lease(run->shards), run->now_us);
    }
    check_want(run);
    (void)client_shards_deadline(run->shards, run->now_us);
}

static void let_go(run_t *run)
{
    uint8_t shard = take_byte(run) % SHARDS;
    if (client_shards_release(run->shards, shard, run->held[shard])) {
        assert(run->held[shard]);
        run->held[shard] = 0;
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    client_shards_cfg_t cfg = {.service = "s",
                               .instance = "i1",
                               .shards = SHARDS,
                               .ttl_s = TTL_S,
                               .stable_us = 1000000,
                               .release_us = len % 2 ? 500000 : 0};
    run_t run = {.data = data, .len = len, .shards = client_shards_new(&cfg), .now_us = 1000000};
    while (run.len > 0) {
        uint8_t dice = take_byte(&run);
        switch (dice % 6) {
        case 0:
        case 1: change(&run); break;
        case 2: answer(&run); break;
        case 3: let_go(&run); break;
        case 4: client_shards_set(run.shards, dice >> 4, dice & 8); break;
        default: run.now_us += (uint64_t)take_byte(&run) * 20000; break;
        }
        step(&run);
    }
    client_shards_destroy(&run.shards);
    return 0;
}
