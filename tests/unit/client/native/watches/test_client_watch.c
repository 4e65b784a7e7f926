/* client_watch, against fake members that cut, cancel, repeat and fail their responses at random. */
#include "client/native/watches/client_watch.h"

#include "base/prng.h"
#include "messages/zmq/native_event.h"
#include "native.pb-c.h"
#include "tests/support/scale.h"
#include "tests/support/test.h"

enum { TURNS_PER_S = 8, LOG_MAX = 10000, PAGE = 4, CHANGE_BYTES = 257, BYTES_MAX = 2560 };

/* A client with one watch. `log` has the position of each watched change, whose version is its index there. */
typedef struct {
    client_session_t *session;
    client_watch_t *watch;
    prng_t prng;
    uint64_t now_us, sessions, sent, history_id;
    native_position_t log[LOG_MAX];
    size_t log_n, taken; /* `taken` is the index of the next change that the reader must get */
    int64_t start, revision, compacted, lag;
    int64_t through;   /* of the open Events call, or 0 */
    api_error_t error; /* with which every call fails */
    uint64_t call;     /* the open Watch or Events call, or 0 */
    bool is_watch, is_new, wants_progress;
    native_position_t first, after; /* where the call began, and where it is */
} rig_t;

static void write_revision(rig_t *rig, uint32_t count)
{
    rig->revision++;
    for (uint32_t i = 0; i < count; i++) {
        rig->log[rig->log_n++] = (native_position_t){rig->revision, 2 * i};
    }
    rig->taken = rig->revision < rig->start ? rig->log_n : rig->taken;
}

static void respond(rig_t *rig, native_header_t header, slice_t body)
{
    uint8_t head[NATIVE_HEADER_BYTES];
    header.octets = rig->sent;
    native_header_write(head, &header);
    rig->sent += header.command == NATIVE_WELCOME ? 0 : native_octets(body.len);
    rig->call = header.command == NATIVE_DONE && header.call == rig->call ? 0 : rig->call;
    client_session_message(rig->session, client_session_link(rig->session).number,
                           (slice_t[]){slice(head, sizeof head), body}, 2, rig->now_us);
}

static void fail_call(rig_t *rig, uint64_t call, api_error_t error)
{
    native_header_t done = {
        .command = NATIVE_DONE, .call = call, .argument = api_error_code(error)};
    respond(rig, done, slice_str(api_error_text(error)));
}

static void send_message(rig_t *rig, native_command_t command, uint64_t call, const void *message)
{
    uint8_t body[512];
    respond(rig, (native_header_t){.command = command, .call = call},
            slice(body, protobuf_c_message_pack(message, body)));
}

static void welcome(rig_t *rig, uint64_t call)
{
    Quoral__Welcome message = QUORAL__WELCOME__INIT;
    message.cluster_id = 7;
    message.history_id = rig->history_id;
    message.member_id = ++rig->sessions;
    message.heartbeat_ms = 3600000;
    message.calls_max = 10;
    message.window_bytes = 1 << 30;
    message.progress_ms = 1000;
    rig->sent = rig->call = 0;
    rig->lag = 0;
    send_message(rig, NATIVE_WELCOME, call, &message);
}

static void accept_call(rig_t *rig, const native_message_t *said)
{
    bool is_watch = slice_equal(said->method, slice_str("etcdserverpb.Watch/Watch"));
    assert_int_equal(said->header.flags & NATIVE_FLAG_END, !is_watch);
    assert_int_equal(rig->call, 0);
    rig->through = 0;
    if (is_watch) {
        Etcdserverpb__WatchRequest *request =
            etcdserverpb__watch_request__unpack(NULL, said->body.len, said->body.data);
        rig->first =
            (native_position_t){request->create_request->start_revision - 1, NATIVE_SUB_MAX};
        etcdserverpb__watch_request__free_unpacked(request, NULL);
    } else if (slice_equal(said->method, slice_str("quoral.Native/Events"))) {
        Quoral__EventsRequest *request =
            quoral__events_request__unpack(NULL, said->body.len, said->body.data);
        rig->first = (native_position_t){request->after->revision, request->after->sub};
        rig->through = request->through ? request->through->revision : 0;
        quoral__events_request__free_unpacked(request, NULL);
    } else if (rig->error) {
        fail_call(rig, said->header.call, rig->error);
        return;
    } else {
        Etcdserverpb__ResponseHeader header = ETCDSERVERPB__RESPONSE_HEADER__INIT;
        Etcdserverpb__RangeResponse response = ETCDSERVERPB__RANGE_RESPONSE__INIT;
        header.revision = rig->revision;
        response.header = &header;
        send_message(rig, NATIVE_DONE, said->header.call, &response);
        return;
    }
    rig->call = said->header.call;
    rig->is_watch = is_watch;
    rig->is_new = true;
    rig->after = rig->first;
}

/* The next changes of the open call, in the forms of both responses. */
typedef struct {
    Mvccpb__KeyValue kvs[PAGE];
    Mvccpb__Event events[PAGE], *event_list[PAGE];
    Quoral__Position positions[PAGE];
    Quoral__PositionedEvent items[PAGE], *item_list[PAGE];
    size_t n;
    bool has_more, is_cut; /* cut within a revision */
} page_t;

static int64_t last_revision(const rig_t *rig)
{
    return rig->through ? rig->through : rig->revision - rig->lag;
}

static void read_page(rig_t *rig, page_t *page)
{
    size_t wanted = 1 + prng_below(&rig->prng, PAGE);
    for (size_t i = 0; i < rig->log_n && rig->log[i].revision <= last_revision(rig); i++) {
        native_position_t at = rig->log[i];
        if (native_position_compare(at, rig->after) <= 0) {
            continue;
        }
        if (page->n == wanted) {
            page->has_more = true;
            page->is_cut = at.revision == rig->after.revision;
            return;
        }
        size_t n = page->n++;
        page->kvs[n] = (Mvccpb__KeyValue)MVCCPB__KEY_VALUE__INIT;
        page->kvs[n].key = (ProtobufCBinaryData){1, (uint8_t *)"k"};
        page->kvs[n].mod_revision = at.revision;
        page->kvs[n].version = (int64_t)i;
        page->events[n] = (Mvccpb__Event)MVCCPB__EVENT__INIT;
        page->events[n].kv = &page->kvs[n];
        page->positions[n] = (Quoral__Position)QUORAL__POSITION__INIT;
        page->positions[n].revision = at.revision;
        page->positions[n].sub = at.sub;
        page->items[n] = (Quoral__PositionedEvent)QUORAL__POSITIONED_EVENT__INIT;
        page->items[n].position = &page->positions[n];
        page->items[n].event = page->event_list[n] = &page->events[n];
        page->item_list[n] = &page->items[n];
        rig->after = at;
    }
}

static void serve_events(rig_t *rig)
{
    page_t page = {0};
    read_page(rig, &page);
    Quoral__Position complete = QUORAL__POSITION__INIT;
    Quoral__EventsResponse response = QUORAL__EVENTS_RESPONSE__INIT;
    complete.revision = last_revision(rig);
    response.events = page.item_list;
    response.n_events = page.n;
    response.complete = page.has_more ? NULL : &complete;
    send_message(rig, NATIVE_REPLY, rig->call, &response);
    if (!page.has_more) {
        respond(rig, (native_header_t){.command = NATIVE_DONE, .call = rig->call}, slice("", 0));
    }
}

static void serve_watch(rig_t *rig, bool cancels)
{
    Etcdserverpb__ResponseHeader header = ETCDSERVERPB__RESPONSE_HEADER__INIT;
    Etcdserverpb__WatchResponse response = ETCDSERVERPB__WATCH_RESPONSE__INIT;
    page_t page = {0};
    header.revision = rig->revision - rig->lag;
    response.header = &header;
    response.canceled = cancels;
    response.created = rig->is_new;
    if (!cancels && !rig->is_new) {
        read_page(rig, &page);
        if (page.n == 0 && header.revision >= rig->after.revision) {
            rig->after = (native_position_t){header.revision, NATIVE_SUB_MAX};
        }
        if (page.n == 0 && (!rig->wants_progress || header.revision < rig->after.revision)) {
            return;
        }
        rig->wants_progress &= page.n > 0;
    }
    rig->is_new = false;
    response.events = page.event_list;
    response.n_events = page.n;
    response.fragment = page.is_cut || (page.has_more && prng_below(&rig->prng, 3) == 0);
    send_message(rig, NATIVE_REPLY, rig->call, &response);
}

static void serve(rig_t *rig)
{
    bool is_compacted = rig->after.revision + (rig->after.sub == NATIVE_SUB_MAX) < rig->compacted;
    if (rig->is_watch && (!rig->error || rig->error == API_PERMISSION_DENIED)) {
        serve_watch(rig, rig->error || (is_compacted && !rig->is_new));
    } else if (rig->error || is_compacted) {
        fail_call(rig, rig->call, rig->error ? rig->error : API_COMPACTED);
    } else if (rig->through > rig->revision - rig->lag) {
        fail_call(rig, rig->call, API_NO_LEADER);
    } else {
        serve_events(rig);
    }
}

static void turn(rig_t *rig)
{
    rig->now_us += 1000000 / TURNS_PER_S;
    client_session_step(rig->session, rig->now_us);
    client_watch_step(rig->watch, rig->now_us);
    slice_t frames[NATIVE_FRAMES_MAX];
    size_t count = 0;
    while (client_session_output(rig->session, rig->now_us, frames, &count)) {
        native_message_t said;
        assert_int_equal(native_decode(NATIVE_FROM_CLIENT, frames, count, &said), NATIVE_OK);
        if (said.header.command == NATIVE_HELLO) {
            welcome(rig, said.header.call);
            break;
        }
        if (said.header.command == NATIVE_CALL) {
            accept_call(rig, &said);
        } else if (said.header.call == rig->call) {
            rig->wants_progress |= said.header.command == NATIVE_DATA;
            rig->call = said.header.command == NATIVE_CANCEL ? 0 : rig->call;
        }
    }
    if (rig->call) {
        serve(rig);
    }
    assert_true(client_watch_size(rig->watch) < BYTES_MAX + PAGE * CHANGE_BYTES);
}

static void take(rig_t *rig, size_t count)
{
    quoral_change_t change;
    while (count-- > 0 && client_watch_take(rig->watch, &change)) {
        assert_int_equal(change.kv.version, rig->taken++);
        bool is_last = rig->taken == rig->log_n || rig->log[rig->taken].revision > change.revision;
        assert_int_equal(client_watch_revision(rig->watch) >= change.revision, is_last);
    }
    assert_true(rig->taken == rig->log_n ||
                client_watch_revision(rig->watch) < rig->log[rig->taken].revision);
}

static void run(rig_t *rig, int seconds, bool reads)
{
    for (int i = 0; i < seconds * TURNS_PER_S; i++) {
        turn(rig);
        take(rig, reads ? SIZE_MAX : 0);
    }
}

static void disconnect(rig_t *rig)
{
    rig->call = 0;
    client_session_broken(rig->session, client_session_link(rig->session).number, "killed",
                          rig->now_us);
}

static void disturb(rig_t *rig)
{
    uint64_t kind = prng_below(&rig->prng, 4);
    rig->lag = 0;
    if (kind == 0 && rig->call) {
        fail_call(rig, rig->call, API_NO_LEADER);
    } else if (kind == 1 && rig->call && rig->is_watch) {
        serve_watch(rig, true);
    } else if (kind == 2) { /* as after a new login */
        rig->after = rig->first;
        rig->is_new = true;
    } else if (kind == 3) {
        disconnect(rig);
        run(rig, 1, false);
        rig->lag = (int64_t)prng_below(&rig->prng, 3);
    }
}

static rig_t *begin(uint64_t seed, int64_t start)
{
    static char *endpoints[] = {"tcp://a:1", "tcp://b:1"};
    static rig_t rig;
    client_session_cfg_t cfg = {
        .endpoints = endpoints, .endpoints_n = 2, .dial_timeout_us = 1000000, .waiting_max = 10};
    rig = (rig_t){.prng = {seed}, .now_us = 10000000, .start = start, .revision = 5};
    rig.history_id = 1;
    rig.session = client_session_new(&cfg);
    rig.watch = client_watch_new(
        &(client_watch_cfg_t){.key = slice_str("k"), .revision = start, .bytes_max = BYTES_MAX},
        rig.session);
    client_watch_step(rig.watch, rig.now_us);
    assert_int_equal(client_session_has_barriers(rig.session), start == 0);
    run(&rig, 1, true);
    assert_true(client_watch_is_started(rig.watch));
    assert_false(client_session_has_barriers(rig.session));
    return &rig;
}

static void end(rig_t *rig, grpc_code_t code)
{
    assert_int_equal(client_watch_code(rig->watch), code);
    client_watch_destroy(&rig->watch, rig->now_us);
    client_session_close(rig->session, rig->now_us);
    client_session_destroy(&rig->session);
}

TEST(every_change_arrives_once_and_in_order)
{
    for (uint64_t seed = 0; seed < SCALED(400); seed++) {
        rig_t *rig = begin(seed, (int64_t[]){0, 1, 6, 20}[seed % 4]);
        for (int i = 0; i < 300; i++) {
            if (prng_below(&rig->prng, 3) == 0 && !rig->lag) {
                write_revision(rig, (uint32_t[]){0, 1, 1, 3, 30}[prng_below(&rig->prng, 5)]);
            }
            if (prng_below(&rig->prng, 10) == 0) {
                disturb(rig);
            }
            turn(rig);
            take(rig, (size_t[]){0, 0, 1, 9}[prng_below(&rig->prng, 4)]);
        }
        rig->lag = 0;
        write_revision(rig, 0);
        run(rig, 120, true);
        assert_int_equal(rig->taken, rig->log_n);
        assert_int_equal(client_watch_revision(rig->watch), rig->revision);
        end(rig, GRPC_OK);
    }
}

TEST(a_full_queue_has_no_call_and_a_compaction_follows_its_changes)
{
    rig_t *rig = begin(0, 0);
    for (int i = 0; i < 50; i++) {
        write_revision(rig, 1);
    }
    run(rig, 5, false);
    assert_int_equal(rig->call, 0);
    rig->compacted = rig->revision;
    run(rig, 5, true);
    assert_in_range(rig->taken, 1, 49);
    assert_int_equal(client_watch_revision(rig->watch), rig->log[rig->taken - 1].revision);
    end(rig, GRPC_OUT_OF_RANGE);
}

TEST(a_quiet_watch_survives_a_compaction_and_a_failover)
{
    rig_t *rig = begin(0, 0);
    rig->revision = 100;
    run(rig, 2, true);
    rig->compacted = 100;
    disconnect(rig);
    write_revision(rig, 1);
    run(rig, 3, true);
    assert_int_equal(rig->taken, 1);
    end(rig, GRPC_OK);
}

TEST(another_history_ends_the_watch_and_drops_its_changes)
{
    for (int has_id = 0; has_id < 2; has_id++) {
        rig_t *rig = begin(0, 0);
        write_revision(rig, 1);
        run(rig, 1, false);
        disconnect(rig);
        rig->history_id = has_id ? 2 : 0;
        rig->revision = has_id ? 50 : 5;
        run(rig, 3, false);
        assert_false(client_watch_has_change(rig->watch));
        assert_int_equal(client_watch_revision(rig->watch), 5);
        end(rig, GRPC_ABORTED);
    }
}

TEST(a_diverged_member_ends_only_the_watches_that_it_has_served)
{
    for (uint32_t count = 0; count < 2; count++) {
        rig_t *rig = begin(0, 0);
        write_revision(rig, count);
        run(rig, 1, true);
        rig->error = API_UNHEALTHY;
        run(rig, 1, true);
        end(rig, count ? GRPC_ABORTED : GRPC_OK);
    }
}

TEST(only_a_repeated_refusal_is_final)
{
    rig_t *rig = begin(0, 0);
    for (int i = 0; i < 2; i++) {
        rig->error = API_PERMISSION_DENIED;
        while (!client_watch_text(rig->watch)[0]) {
            turn(rig);
        }
        rig->error = API_NONE;
        run(rig, 3, true);
        assert_int_equal(client_watch_code(rig->watch), GRPC_OK);
    }
    rig->error = API_PERMISSION_DENIED;
    run(rig, 3, true);
    end(rig, GRPC_PERMISSION_DENIED);
}

static void ignore_result(client_call_t *call, uint64_t now_us)
{
    (void)call, (void)now_us;
}

/* An application that keeps starting watches could otherwise never write. */
TEST(a_new_watch_holds_only_later_writes)
{
    rig_t *rig = begin(0, 0);
    client_call_t earlier = {.method = "etcdserverpb.KV/Put",
                             .yields = true,
                             .deadline_us = UINT64_MAX,
                             .on_done = ignore_result};
    client_call_t later = earlier;
    client_session_call(rig->session, &earlier, rig->now_us);
    client_watch_t *watch = client_watch_new(
        &(client_watch_cfg_t){.key = slice_str("k"), .bytes_max = BYTES_MAX}, rig->session);
    client_watch_step(watch, rig->now_us);
    client_session_call(rig->session, &later, rig->now_us);
    slice_t frames[NATIVE_FRAMES_MAX];
    size_t count = 0;
    while (client_session_output(rig->session, rig->now_us, frames, &count)) {
    }
    assert_true(earlier.id != 0);
    assert_int_equal(later.id, 0);
    client_watch_destroy(&watch, rig->now_us);
    end(rig, GRPC_OK);
}

TEST(an_election_causes_no_failover_but_an_outage_does)
{
    rig_t *rig = begin(0, 0);
    rig->error = API_LEADER_CHANGED;
    run(rig, 2, true);
    assert_int_equal(rig->sessions, 1);
    run(rig, 4, true);
    assert_true(rig->sessions > 1);
    end(rig, GRPC_OK);
}

/* An election does not end a watch with this error, unless it lasts for several election timeouts. */
TEST(a_member_that_is_behind_is_left_at_once)
{
    rig_t *rig = begin(0, 0);
    rig->error = API_NO_LEADER;
    run(rig, 1, true);
    assert_true(rig->sessions > 1);
    end(rig, GRPC_OK);
}
