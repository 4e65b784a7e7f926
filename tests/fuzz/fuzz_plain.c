/* Fuzzes the plain change messages that programs without a client library subscribe to. Each simulated subscriber keeps
 * a copy of its keys according to the rule in docs/reference/protocol.md. The input writes keys, drops messages,
 * disconnects and reconnects subscribers, and compacts the history. After each message, a copy must equal the store at
 * the copy's revision. Once no more messages are dropped, it must reach the latest revision. */
#include <assert.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "actors/gateway/zmq/plain.h"
#include "actors/gateway/zmq/publisher.h"
#include "base/xalloc.h"
#include "tests/support/publisher_rig.h"
#include "tests/fuzz/input.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

static const char *const keys[] = {"a", "ab", "ab*", "ab%2A", "b", "%", "", "\xff"};
static const char *const prefixes[] = {"", "a", "ab", "ab*", "%", "b"};
static const char *const subscriptions[] = {"K*", "Ka*", "Kab*", "Kab%2A*", "K%25*", "Kb*"};
enum { KEYS = sizeof keys / sizeof *keys, FOLLOWERS = sizeof prefixes / sizeof *prefixes };
enum { REVISIONS = 1000, PROGRESS_US = 500000, LINGER_US = 1000000 };

/* The revision at which each key was last written, or 0 if the key does not exist. */
typedef struct {
    int64_t values[KEYS];
} state_t;

typedef struct {
    bool is_subscribed;
    int64_t at;
    state_t copy;
} follower_t;

typedef struct {
    publisher_t *publisher;
    metrics_t metrics;
    slice_t input;
    uint64_t now_us;
    int64_t watch_id;
    bool loses; /* currently drops every message */
    int64_t revision;
    state_t states[REVISIONS + 1];
    buf_t events; /* not yet delivered to the publisher */
    follower_t followers[FOLLOWERS];
} world_t;

/* An empty string stands for the key %x00. */
static slice_t key_of(size_t i)
{
    return keys[i][0] ? slice_str(keys[i]) : slice("\0", 1);
}

/* ---- subscribers ---- */

static int64_t number(slice_t text)
{
    char digits[32] = {0};
    assert(text.len > 0 && text.len < sizeof digits);
    memcpy(digits, text.data, text.len);
    char *end = NULL;
    int64_t value = strtoll(digits, &end, 10);
    assert(!*end);
    return value;
}

static void apply(follower_t *follower, const slice_t *change)
{
    size_t i = 0;
    while (i < KEYS && !slice_equal(change[1], key_of(i))) {
        i++;
    }
    assert(i < KEYS);
    bool is_delete = slice_equal(change[0], slice_str("delete"));
    assert(is_delete ? change[2].len == 0 : slice_equal(change[0], slice_str("put")));
    follower->copy.values[i] = is_delete ? 0 : number(change[2]);
}

static void check(const world_t *world, size_t i)
{
    const follower_t *follower = &world->followers[i];
    for (size_t key = 0; key < KEYS; key++) {
        if (slice_starts_with(key_of(key), slice_str(prefixes[i]))) {
            assert(follower->copy.values[key] == world->states[follower->at].values[key]);
        }
    }
}

/* Applies a message to a subscriber's copy, according to the rule in docs/reference/protocol.md. */
static void follow(world_t *world, size_t i, const slice_t *frames, size_t count)
{
    follower_t *follower = &world->followers[i];
    int64_t after = number(frames[1]);
    int64_t revision = number(frames[2]);
    if (after > follower->at) {
        follower->copy = world->states[world->revision];
        follower->at = world->revision;
    } else if (revision > follower->at) {
        for (size_t at = 3; at < count; at += 3) {
            apply(follower, &frames[at]);
        }
        follower->at = revision;
    }
    check(world, i);
}

static void on_publish(void *context, const slice_t *frames, size_t count)
{
    world_t *world = context;
    assert(count >= 3 && count % 3 == 0);
    for (size_t i = 0; i < FOLLOWERS && !world->loses; i++) {
        slice_t subscription = slice_str(subscriptions[i]);
        if (world->followers[i].is_subscribed && slice_starts_with(frames[0], subscription)) {
            assert(slice_equal(frames[0], subscription)); /* only subscribed topics arrive */
            follow(world, i, frames, count);
        }
    }
}

static void subscribe(world_t *world, size_t i, bool wanted)
{
    if (world->followers[i].is_subscribed != wanted) {
        buf_t message = {0};
        buf_byte(&message, wanted);
        buf_text(&message, subscriptions[i]);
        world->followers[i].is_subscribed = wanted;
        publisher_subscription(world->publisher, buf_slice(&message), world->now_us);
        buf_deinit(&message);
    }
}

/* ---- the store ---- */

static void write_event(world_t *world, size_t key, bool is_delete)
{
    buf_t kv = {0};
    buf_t event = {0};
    buf_field_bytes(&kv, 1, key_of(key));
    buf_field_u64(&kv, 3, (uint64_t)world->revision);
    if (!is_delete) {
        char value[32];
        (void)snprintf(value, sizeof value, "%lld", (long long)world->revision);
        buf_field_bytes(&kv, 5, slice_str(value));
    }
    buf_field_u64(&event, 1, is_delete);
    buf_field_bytes(&event, 2, buf_slice(&kv));
    buf_field_bytes(&world->events, 11, buf_slice(&event));
    world->states[world->revision].values[key] = is_delete ? 0 : world->revision;
    buf_deinit(&kv);
    buf_deinit(&event);
}

/* Writes a revision from two input bytes, which are bit masks of the keys to change and of those to delete. */
static void write_revision(world_t *world)
{
    uint8_t changed = input_byte(&world->input);
    uint8_t deleted = input_byte(&world->input);
    if (world->revision == REVISIONS || !changed) {
        return;
    }
    world->revision++;
    world->states[world->revision] = world->states[world->revision - 1];
    for (size_t i = 0; i < KEYS; i++) {
        if (changed >> i & 1) {
            write_event(world, i, deleted >> i & 1);
        }
    }
}

/* ---- the watch call ---- */

static void respond(world_t *world, buf_t *fields)
{
    publisher_rig_answer(world->publisher, world->watch_id, fields, world->now_us);
    buf_clear(fields);
}

static void run_call(world_t *world)
{
    if (publisher_wants_call(world->publisher, world->now_us)) {
        publisher_call_began(world->publisher);
    }
    bytes_t *request = NULL;
    while ((request = publisher_next_request(world->publisher, world->now_us))) {
        bool creates = bytes_slice(request).data[0] == (1 << 3 | 2);
        bytes_unref(&request);
        if (creates) {
            buf_t header = {0};
            buf_t response = {0};
            world->watch_id++;
            buf_field_u64(&header, 3, (uint64_t)world->revision);
            buf_field_bytes(&response, 1, buf_slice(&header));
            buf_field_u64(&response, 3, true);
            buf_clear(
                &world->events); /* a new watcher skips earlier events */
            respond(world, &response);
            buf_deinit(&header);
            buf_deinit(&response);
        }
    }
}

/* Cancels the watch as compacted, and discards its pending events. */
static void compact(world_t *world)
{
    buf_t response = {0};
    buf_field_u64(&response, 4, true);
    buf_field_u64(&response, 5, (uint64_t)world->revision);
    respond(world, &response);
    buf_deinit(&response);
    buf_clear(&world->events);
}

static void turn(world_t *world)
{
    run_call(world);
    publisher_turn(world->publisher, world->now_us);
}

static void run_step(world_t *world)
{
    uint8_t what = input_byte(&world->input);
    size_t i = (size_t)(what >> 4) % FOLLOWERS;
    switch (what % 11) {
    case 0:
    case 1: subscribe(world, i, true); break;
    case 2: subscribe(world, i, false); break;
    case 3:
    case 4:
    case 5: write_revision(world); break;
    case 6:
    case 7: respond(world, &world->events); break;
    case 8: world->loses = !world->loses; break;
    case 9: world->now_us += (uint64_t)(what >> 4) * 100000; break;
    default: compact(world); break;
    }
    turn(world);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    world_t *world = xcalloc(1, sizeof *world);
    world->input = slice(data, len);
    world->revision = 1;
    publisher_cfg_t cfg = {.cluster_id = 1,
                           .progress_us = PROGRESS_US,
                           .linger_us = LINGER_US,
                           .registrations_max = FOLLOWERS,
                           .registration_bytes_max = 1000};
    publisher_sink_t sink = {.context = world, .publish = on_publish};
    world->publisher = publisher_new(&cfg, &sink, &world->metrics);
    while (world->input.len) {
        run_step(world);
    }
    world->loses = false;
    respond(world, &world->events);
    world->now_us += 2 * (uint64_t)PROGRESS_US;
    turn(world);
    for (size_t i = 0; i < FOLLOWERS; i++) {
        assert(!world->followers[i].is_subscribed || world->followers[i].at == world->revision);
    }
    publisher_destroy(&world->publisher);
    buf_deinit(&world->events);
    free(world);
    return 0;
}
