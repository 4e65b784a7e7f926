/* Watchers of large revisions, with the real applier in front of the watch actor: whole revisions while they fit into
 * a response, fragments for those that asked, a cancellation otherwise, and bounded memory for all together. */
#include <stdio.h>
#include <stdlib.h>

#include "actors/watch/watch.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/version.h"
#include "messages/watch_memory.h"
#include "tests/support/applier_rig.h"
#include "tests/support/peer_sample.h"
#include "tests/support/test.h"

enum { VALUE_BYTES = 100000, KEYS = 100, CLIENTS = 40, RESPONSE_BYTES = 6 << 20 };
enum { DELETED_AT = KEYS + 2 }; /* the revision after the keys have been put */

/* What one watcher has received. Its id is its index. */
typedef struct {
    size_t events, previous, responses, fragments;
    int64_t too_large, compacted; /* the revision that its cancellation named */
} client_t;

typedef struct {
    applier_rig_t *applier;
    core_test_t watch;
    metrics_t metrics;
    memory_budget_t memory; /* unread events count as allocated */
    client_t clients[CLIENTS];
    bool is_stalled;                /* the clients read nothing */
    size_t unread[CLIENTS];         /* bytes, by stream */
    client_t *fragmenting[CLIENTS]; /* by stream */
    size_t previous_collected;      /* by the applier */
    int64_t header[CLIENTS];        /* by client: the revision of its last response */
    int64_t last_event[CLIENTS];    /* by client */
    size_t header_decreases;        /* from one response to the next, of any watcher */
    int64_t last_header;
} rig_t;

/* A client that resumes after the header of a complete response must neither skip nor repeat an event. */
static void check_header(rig_t *rig, const watch_item_t *item,
                         const Etcdserverpb__WatchResponse *response)
{
    int64_t *header = &rig->header[item->watch_id];
    if (rig->fragmenting[item->stream]) {
        assert_int_equal(item->revision, *header);
    } else {
        assert_true(response->events[0]->kv->mod_revision > *header);
    }
    if (response->n_events > 0) {
        rig->last_event[item->watch_id] =
            response->events[response->n_events - 1]->kv->mod_revision;
    }
    assert_true(item->revision >= rig->last_event[item->watch_id]);
    rig->header_decreases += item->revision < rig->last_header;
    rig->last_header = *header = item->revision;
}

static void count_events(rig_t *rig, const watch_item_t *item)
{
    client_t *client = &rig->clients[item->watch_id];
    client_t **fragmenting = &rig->fragmenting[item->stream];
    assert_true(!*fragmenting || *fragmenting == client);
    slice_t bytes = bytes_slice(item->events);
    assert_true(bytes.len <= (item->is_fragment ? LIMIT_CATCHUP_BYTES : RESPONSE_BYTES));
    Etcdserverpb__WatchResponse *response =
        etcdserverpb__watch_response__unpack(NULL, bytes.len, bytes.data);
    check_header(rig, item, response);
    *fragmenting = item->is_fragment ? client : NULL;
    for (size_t i = 0; i < response->n_events; i++) {
        const Mvccpb__KeyValue *previous = response->events[i]->prev_kv;
        client->previous += previous && previous->value.len == VALUE_BYTES;
    }
    client->events += response->n_events;
    client->responses++;
    client->fragments += item->is_fragment;
    rig->unread[item->stream] += bytes.len;
    watch_memory_release(&rig->memory, bytes.len);
    rig->memory.allocated += (int64_t)bytes.len;
    etcdserverpb__watch_response__free_unpacked(response, NULL);
}

static void receive(rig_t *rig, const msg_watch_out_t *out)
{
    for (const watch_item_t *item = out->items; item < out->items + out->count; item++) {
        if (item->type == WATCH_ITEM_EVENTS) {
            count_events(rig, item);
        } else if (item->type != WATCH_ITEM_CREATED) {
            client_t *client = &rig->clients[item->watch_id];
            client->too_large = item->type == WATCH_ITEM_TOO_LARGE ? item->revision : 0;
            client->compacted = item->type == WATCH_ITEM_COMPACTED ? item->revision : 0;
            rig->fragmenting[item->stream] = NULL;
        }
    }
}

static void tell_watch(rig_t *rig, msg_kind_t kind, msg_watch_stream_t content)
{
    msg_t *msg = msg_new(kind);
    msg->u.watch_stream = content;
    core_test_send(&rig->watch, ACTOR_GRPC_GATEWAY, &msg);
}

/* One turn of both actors and of the clients. Returns true if anything happened. */
static bool turn(rig_t *rig)
{
    bool has_moved = false;
    actor_id_t to;
    msg_t *msg = NULL;
    core_test_flush(&rig->applier->test);
    while ((msg = core_test_take(&rig->applier->test, &to))) {
        for (size_t i = 0; msg->kind == MSG_EVENTS && i < msg->u.events.count; i++) {
            rig->previous_collected += msg->u.events.items[i].prev_kv != NULL;
        }
        if (to == ACTOR_WATCH) {
            core_test_send(&rig->watch, ACTOR_APPLIER, &msg);
        }
        msg_free(&msg);
        has_moved = true;
    }
    for (uint64_t stream = 0; !rig->is_stalled && stream < CLIENTS; stream++) {
        tell_watch(rig, MSG_WATCH_CONSUMED,
                   (msg_watch_stream_t){stream, .bytes = rig->unread[stream]});
        rig->memory.allocated -= (int64_t)rig->unread[stream];
        rig->unread[stream] = 0;
    }
    rig->watch.now_us += MEMORY_RETRY_US;
    core_test_flush(&rig->watch);
    while ((msg = core_test_take(&rig->watch, &to))) {
        if (msg->kind == MSG_WATCH_OUT) {
            receive(rig, &msg->u.watch_out);
        } else if (to == ACTOR_APPLIER) {
            core_test_send(&rig->applier->test, ACTOR_WATCH, &msg);
        }
        msg_free(&msg);
        has_moved = true;
    }
    return has_moved || watch_ops.deadline(rig->watch.core) == 0;
}

static void run(rig_t *rig)
{
    if (rig->applier->batch) {
        rig_send(rig->applier);
    }
    for (int turns = 0; turn(rig); turns++) {
        assert_true(turns < 10000);
    }
}

static void add_large_put(rig_t *rig, int number)
{
    char key[16];
    snprintf(key, sizeof key, "k%03d", number);
    char *value = xcalloc(1, VALUE_BYTES + 1);
    memset(value, 'v', VALUE_BYTES);
    rig_add_put(rig->applier, key, value);
    free(value);
}

static int set_up(void **state)
{
    rig_t *rig = xcalloc(1, sizeof *rig);
    *state = rig;
    rig->memory.limit = 256 << 20;
    rig->applier = rig_new_stopped();
    rig_start(rig->applier, 0, 1000, NULL);
    watch_cfg_t cfg = {.progress_notify_us = 1000000,
                       .stream_bytes_max = 1 << 20,
                       .memory = &rig->memory,
                       .response_bytes_max = RESPONSE_BYTES};
    rig->watch = core_test_new(ACTOR_WATCH, &watch_ops, watch_new(&cfg, &rig->metrics));
    bytes_t *raise = peer_sample_raise(FEATURE_LEVEL);
    rig_add_entry(rig->applier, ENTRY_NORMAL, bytes_slice(raise));
    bytes_unref(&raise);
    for (int i = 0; i < KEYS; i++) {
        add_large_put(rig, i);
    }
    run(rig);
    return 0;
}

static int tear_down(void **state)
{
    rig_t *rig = *state;
    core_test_end(&rig->watch);
    rig_destroy(&rig->applier);
    free(rig);
    return 0;
}

static client_t *watch_from(rig_t *rig, int64_t start, uint64_t stream, int64_t id, const char *key,
                            const char *range_end, unsigned flags)
{
    msg_t *msg = msg_new(MSG_WATCH_CREATE);
    msg->u.watch_create = (msg_watch_create_t){
        .stream = stream,
        .watch_id = id,
        .key = bytes_new(key, strlen(key)),
        .range_end = range_end ? bytes_new(range_end, strlen(range_end)) : NULL,
        .start_revision = start,
        .flags = flags,
    };
    core_test_send(&rig->watch, ACTOR_GRPC_GATEWAY, &msg);
    return &rig->clients[id];
}

static client_t *watch(rig_t *rig, uint64_t stream, int64_t id, const char *key,
                       const char *range_end, unsigned flags)
{
    return watch_from(rig, 0, stream, id, key, range_end, flags);
}

static void add_delete(rig_t *rig, const char *key, const char *range_end)
{
    Etcdserverpb__DeleteRangeRequest request = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    request.key = pb_text(key);
    request.range_end = pb_text(range_end);
    rig_add_request(rig->applier, RIG_DELETE_RANGE, &request.base);
}

static void delete_all(rig_t *rig)
{
    run(rig);
    add_delete(rig, "k", "l");
    run(rig);
}

static void add_compaction(rig_t *rig, int64_t revision)
{
    Etcdserverpb__CompactionRequest request = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    request.revision = revision;
    rig_add_request(rig->applier, RIG_COMPACTION, &request.base);
}

FIXTURE(set_up, tear_down)

TEST(each_watcher_gets_a_large_revision_in_the_way_that_it_can_take)
{
    rig_t *rig = *state;
    client_t *plain = watch(rig, 0, 0, "k", "l", 0);
    client_t *one = watch(rig, 0, 1, "k099", NULL, WATCH_PREV_KV);
    client_t *half = watch(rig, 0, 2, "k", "k050", WATCH_PREV_KV);
    client_t *whole = watch(rig, 0, 3, "k", "l", WATCH_PREV_KV);
    client_t *pieces = watch(rig, 0, 4, "k", "l", WATCH_PREV_KV | WATCH_IN_FRAGMENTS);
    client_t *filtered = watch(rig, 0, 5, "k", "l", WATCH_PREV_KV | WATCH_NO_DELETE);
    delete_all(rig);
    assert_int_equal(rig->previous_collected, 0);
    assert_memory_equal(plain, (&(client_t){.events = KEYS, .responses = 1}), sizeof *plain);
    assert_memory_equal(one, (&(client_t){1, 1, .responses = 1}), sizeof *one);
    assert_memory_equal(half, (&(client_t){50, 50, .responses = 1}), sizeof *half);
    assert_memory_equal(whole, &(client_t){.too_large = DELETED_AT}, sizeof *whole);
    assert_memory_equal(pieces, (&(client_t){KEYS, KEYS, .responses = 10, .fragments = 9}),
                        sizeof *pieces);
    assert_memory_equal(filtered, &(client_t){0}, sizeof *filtered);

    add_large_put(rig, 1);
    run(rig);
    assert_int_equal(plain->events, KEYS + 1);
    assert_int_equal(pieces->events, KEYS + 1);
    assert_int_equal(filtered->events, 1);
    assert_int_equal(whole->events, 0);
}

/* A watcher that had to read history would be cancelled by the compaction. */
TEST(unrelated_watchers_stay_in_sync)
{
    rig_t *rig = *state;
    client_t *before = watch(rig, 0, 0, "a", "k000", WATCH_PREV_KV);
    client_t *after = watch(rig, 0, 1, "k0990", NULL, WATCH_PREV_KV);
    client_t *inside = watch(rig, 0, 2, "a", "k0000", WATCH_PREV_KV);
    run(rig);
    rig_add_put(rig->applier, "b", "1");
    add_delete(rig, "k", "l");
    rig_add_put(rig->applier, "k0990", "1");
    add_compaction(rig, DELETED_AT + 2);
    run(rig);
    assert_memory_equal(before, (&(client_t){.events = 1, .responses = 1}), sizeof *before);
    assert_memory_equal(after, (&(client_t){.events = 1, .responses = 1}), sizeof *after);
    assert_int_equal(inside->compacted, DELETED_AT + 2);
}

TEST(other_watchers_of_a_stream_wait_until_its_fragments_end)
{
    rig_t *rig = *state;
    client_t *first = watch(rig, 0, 0, "k", "l", WATCH_PREV_KV | WATCH_IN_FRAGMENTS);
    client_t *beside = watch(rig, 0, 1, "a", NULL, 0);
    client_t *elsewhere = watch(rig, 1, 2, "a", NULL, 0);
    rig->is_stalled = true;
    delete_all(rig);
    assert_in_range(first->fragments, 1, 2);
    tell_watch(rig, MSG_WATCH_CONSUMED, (msg_watch_stream_t){0, .bytes = rig->unread[0]});
    rig_add_put(rig->applier, "a", "1");
    run(rig);
    assert_int_equal(beside->events, 0);
    assert_int_equal(elsewhere->events, 1);
    tell_watch(rig, MSG_WATCH_CANCEL, (msg_watch_stream_t){.watch_id = 0});
    rig->is_stalled = false;
    run(rig);
    assert_true(first->events < KEYS);
    assert_int_equal(beside->events, 1);
}

TEST(a_compaction_between_fragments_cancels_the_watcher)
{
    rig_t *rig = *state;
    client_t *pieces = watch(rig, 0, 0, "k", "l", WATCH_PREV_KV | WATCH_IN_FRAGMENTS);
    client_t *beside = watch(rig, 0, 1, "a", NULL, 0);
    rig->is_stalled = true;
    delete_all(rig);
    rig_add_put(rig->applier, "a", "1");
    add_compaction(rig, DELETED_AT + 1);
    run(rig);
    rig->is_stalled = false;
    run(rig);
    assert_int_equal(pieces->compacted, DELETED_AT + 1);
    assert_int_equal(pieces->responses, pieces->fragments);
    assert_int_equal(beside->events, 1);
}

/* Each stream gets its own copy in the gateway, whether the events are live or read from history. */
TEST(clients_that_do_not_read_hold_a_bounded_total)
{
    rig_t *rig = *state;
    for (int i = 0; i < CLIENTS; i++) {
        watch(rig, (uint64_t)i, i, "k", "l", WATCH_PREV_KV);
    }
    run(rig);
    rig->is_stalled = true;
    rig->memory.overhead = memory_room(&rig->memory) - 4 * RESPONSE_BYTES;
    add_delete(rig, "k", "k030");
    run(rig);
    size_t unread = 0;
    for (int i = 0; i < CLIENTS; i++) {
        unread += rig->unread[i];
    }
    assert_in_range(unread, RESPONSE_BYTES, 2 * RESPONSE_BYTES);
    rig->is_stalled = false;
    run(rig);
    for (int i = 0; i < CLIENTS; i++) {
        assert_memory_equal(&rig->clients[i], (&(client_t){30, 30, .responses = 1}),
                            sizeof(client_t));
    }
}

TEST(without_memory_large_events_wait_while_light_and_own_streams_continue)
{
    rig_t *rig = *state;
    client_t *whole = watch(rig, 0, 0, "k", "l", 0);
    client_t *pieces = watch(rig, 1, 1, "k", "l", WATCH_IN_FRAGMENTS);
    client_t *light = watch(rig, 2, 2, "a", NULL, 0);
    client_t *own = watch(rig, 3, 3, "k", "l", WATCH_OWN_STREAM);
    rig->memory.overhead = memory_room(&rig->memory);
    for (int i = 0; i < 3; i++) {
        add_large_put(rig, i);
        rig_add_put(rig->applier, "a", "1");
        run(rig);
    }
    assert_true(whole->events + pieces->events == 0 && light->events == 3 && own->events == 3);
    assert_int_equal(watch_ops.deadline(rig->watch.core), rig->watch.now_us + MEMORY_RETRY_US);
    rig->memory.overhead = 0;
    run(rig);
    assert_true(whole->events == 3 && pieces->events == 3);
    assert_int_equal(watch_ops.deadline(rig->watch.core), DEADLINE_NONE);
    assert_int_equal(memory_used(&rig->memory), 0);
}

TEST(a_watcher_that_never_gets_memory_is_canceled)
{
    rig_t *rig = *state;
    client_t *waiting = watch(rig, 0, 0, "k", "l", 0);
    for (int seconds = 89; seconds <= 90; seconds++) { /* each wait counts on its own */
        rig->memory.overhead = memory_room(&rig->memory);
        add_large_put(rig, 0);
        run(rig);
        assert_int_equal(waiting->too_large, 0);
        rig->watch.now_us += (uint64_t)seconds * 1000000;
        run(rig);
        rig->memory.overhead = 0;
        run(rig);
    }
    assert_true(waiting->events == 1 && waiting->too_large == DELETED_AT + 1);
}

TEST(a_watcher_that_waits_for_memory_learns_of_a_compaction)
{
    rig_t *rig = *state;
    rig->memory.overhead = rig->memory.limit;
    client_t *waiting = watch_from(rig, 2, 0, 0, "k", "l", 0);
    run(rig);
    add_compaction(rig, KEYS);
    add_large_put(rig, 0);
    run(rig);
    assert_memory_equal(waiting, &(client_t){.compacted = KEYS}, sizeof *waiting);
}

TEST(previous_values_are_loaded_only_while_a_watcher_needs_them)
{
    rig_t *rig = *state;
    client_t *plain = watch(rig, 0, 0, "k", "l", 0);
    run(rig);
    add_large_put(rig, 0);
    run(rig);
    assert_int_equal(plain->events, 1);
    assert_int_equal(rig->previous_collected, 0);

    add_large_put(rig, 1);
    rig_send(rig->applier); /* applied before the applier learns of the next watcher */
    client_t *wanting = watch(rig, 0, 1, "k", "l", WATCH_PREV_KV);
    run(rig);
    assert_int_equal(wanting->previous, 1);
    assert_int_equal(rig->previous_collected, 0);
    add_large_put(rig, 2);
    run(rig);
    assert_int_equal(wanting->previous, 2);
    assert_int_equal(rig->previous_collected, 1);

    tell_watch(rig, MSG_WATCH_CANCEL, (msg_watch_stream_t){.watch_id = 1});
    for (int i = 3; i < 6; i++) {
        add_large_put(rig, i);
        run(rig);
    }
    /* the first of these confirmed the change to the watch actor */
    assert_int_equal(rig->previous_collected, 2);
}

/* ---- header revisions; check_header sees every response ---- */

TEST(history_in_several_responses_can_be_resumed_from_each_header)
{
    enum { SMALL = 2500, NOW = DELETED_AT + SMALL + 1 };
    rig_t *rig = *state;
    delete_all(rig);
    for (int i = 0; i < SMALL; i++) {
        rig_add_put(rig->applier, i % 2 ? "k001" : "other", "v");
    }
    rig_add_put(rig->applier, "other", "v");
    run(rig);
    client_t *plain = watch_from(rig, 1, 0, 0, "k", "l", 0);
    client_t *pieces = watch_from(rig, 1, 0, 1, "k", "l", WATCH_PREV_KV | WATCH_IN_FRAGMENTS);
    client_t *deletes = watch_from(rig, 1, 0, 2, "k", "l", WATCH_NO_PUT);
    client_t *one = watch_from(rig, 1, 1, 3, "k001", NULL, 0);
    run(rig);
    assert_int_equal(plain->events, 2 * KEYS + SMALL / 2);
    assert_int_equal(pieces->events, plain->events);
    assert_int_equal(deletes->events, KEYS);
    assert_int_equal(one->events, 2 + SMALL / 2);
    assert_true(plain->responses > 10 && one->responses > 2 && pieces->fragments > 0);
    assert_int_equal(rig->header[0], NOW); /* caught up: the current revision, as in etcd */
    assert_int_equal(rig->last_event[0], NOW - 1);
}

TEST(a_slow_watcher_can_be_resumed_from_each_header)
{
    rig_t *rig = *state;
    client_t *slow = watch(rig, 0, 0, "k", "l", 0);
    rig->is_stalled = true;
    for (int i = 0; i < 50; i++) {
        add_large_put(rig, i);
        run(rig);
    }
    assert_true(slow->events < 20);
    rig->is_stalled = false;
    run(rig);
    assert_int_equal(slow->events, 50);
}

TEST(a_live_header_is_the_revision_of_the_last_event)
{
    static const char *const keys[] = {"a", "b", "c", "a", "c", "b", "b", "other"};
    rig_t *rig = *state;
    for (int id = 0; id < 3; id++) {
        watch(rig, 0, id, keys[id], NULL, 0);
    }
    run(rig);
    for (size_t i = 0; i < sizeof keys / sizeof *keys; i++) {
        rig_add_put(rig->applier, keys[i], "v");
    }
    run(rig);
    assert_int_equal(rig->header[0], KEYS + 5);
    assert_int_equal(rig->header[1], KEYS + 8);
    assert_int_equal(rig->header[2], KEYS + 6);
    assert_int_equal(rig->header_decreases, 0);
}
