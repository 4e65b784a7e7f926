#include "tests/support/virtual_node.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "actors/gateway/api/core/core_private.h"
#include "actors/gateway/api/locks/composite.h"
#include "actors/gateway/zmq/fifo.h"
#include "actors/runtime/wiring.h"
#include "actors/wal_writer/wal_disk.h"
#include "base/xalloc.h"
#include "membership.pb-c.h"
#include "messages/version.h"
#include "server/wiring/cores.h"
#include "store/wal/wal_dir.h"
#include "tests/support/generations_memory.h"
#include "tests/support/member_options.h"
#include "tests/support/msg_print.h"
#include "tests/support/wal_open.h"
#include "tests/support/wiring_carries.h"

#define WAL_DIR    "/data/wal"
#define MEMBER_ID  0x8e9e05c52164694du
#define CLUSTER_ID 0xcdf818194e3a8c32u

enum {
    SEGMENT_BYTES = 65536,
    STEPS_MAX = 1000000, /* of one run to rest: more is a loop */
};

typedef struct {
    actor_id_t to;
    msg_t *msg;
} letter_t;

/* Calls below it are the member's own. */
#define CLIENT_IDS (UINT64_C(1) << 32)

struct virtual_node {
    virtual_node_hooks_t hooks;
    uint64_t seed, now_us, starts;
    fault_io_t *disk;
    generations_t *generations;
    wal_recovered_t recovered;
    wal_disk_t *files;
    options_t options;
    core_t actors[ACTOR_COUNT];
    outbox_t *outboxes[ACTOR_COUNT];
    metrics_t metrics[ACTOR_COUNT];
    peer_metrics_t peer_metrics;
    letter_t *letters; /* first in, first out */
    size_t letter_head, letter_count, letter_capacity;
    msg_t *held_write;
    fifo_t held_for_watch; /* msg_t * */
    bool watch_held;
    bool disk_held, up;
    bool has_stopped; /* by itself; what is left of it goes at the end of the run */
    uint64_t last_call;
    const char *user; /* who makes the calls; NULL = nobody */
};

/* ---- life ---- */

static void give_up_on(int rc, const char *error)
{
    if (rc) {
        fprintf(stderr, "virtual node: %s\n", error ? error : "?");
        abort();
    }
}

static bytes_t *encode_members(void)
{
    Quoral__ConfigurationMember member = QUORAL__CONFIGURATION_MEMBER__INIT;
    Quoral__ConfigurationMember *members[] = {&member};
    Quoral__Configuration configuration = QUORAL__CONFIGURATION__INIT;
    member.id = MEMBER_ID;
    configuration.n_members = 1;
    configuration.members = members;
    uint8_t *room = NULL;
    bytes_t *encoded = bytes_alloc(quoral__configuration__get_packed_size(&configuration), &room);
    quoral__configuration__pack(&configuration, room);
    return encoded;
}

virtual_node_t *virtual_node_new(const virtual_node_hooks_t *hooks, uint64_t seed)
{
    virtual_node_t *self = xcalloc(1, sizeof *self);
    self->hooks = *hooks;
    self->seed = seed;
    fifo_init(&self->held_for_watch, sizeof(msg_t *));
    member_options(&self->options, (const char *const[]){"--name=one", "--snapshot-count=1000",
                                                         "--snapshot-catchup-entries=100", NULL});
    self->disk = fault_io_new(seed);
    self->generations = generations_memory_new();
    int rc = io_make_dir(fault_io(self->disk), "/data");
    bytes_t *members = encode_members();
    wal_initial_t initial = wal_initial_cluster(
        (wal_identity_t){.cluster_id = CLUSTER_ID, .member_id = MEMBER_ID}, members);
    initial.segment_bytes = SEGMENT_BYTES;
    char *error = NULL;
    rc = rc ? rc : wal_create(fault_io(self->disk), WAL_DIR, &initial, &error);
    give_up_on(rc, error);
    entries_deinit(&initial.entries);
    bytes_unref(&members);
    return self;
}

static void forget_process(virtual_node_t *self)
{
    for (int id = 1; id < ACTOR_COUNT; id++) {
        if (self->actors[id].core) {
            self->actors[id].ops->destroy(&self->actors[id].core);
        }
        outbox_destroy(&self->outboxes[id]);
    }
    for (size_t i = 0; i < self->letter_count; i++) {
        msg_free(&self->letters[self->letter_head + i].msg);
    }
    self->letter_head = 0;
    self->letter_count = 0;
    msg_free(&self->held_write);
    for (; self->held_for_watch.count; fifo_pop(&self->held_for_watch)) {
        msg_free(fifo_front(&self->held_for_watch));
    }
    fifo_deinit(&self->held_for_watch);
    self->watch_held = false;
    wal_disk_destroy(&self->files);
    wal_recovered_deinit(&self->recovered);
    self->recovered = (wal_recovered_t){0};
    self->disk_held = false;
    self->up = false;
    self->has_stopped = false;
}

void virtual_node_destroy(virtual_node_t **self_p)
{
    virtual_node_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        forget_process(self);
        generations_destroy(&self->generations);
        fault_io_destroy(&self->disk);
        options_deinit(&self->options);
        free(self->letters);
        free(self);
    }
}

void virtual_node_crash(virtual_node_t *self, crash_t how, uint64_t pick)
{
    forget_process(self);
    fault_io_crash(self->disk, how);
    generations_memory_crash(self->generations, pick);
}

bool virtual_node_is_up(const virtual_node_t *self)
{
    return self->up;
}

/* ---- what its gateways say ---- */

static void on_answer(void *context, uint64_t call, bytes_t **message_p)
{
    virtual_node_t *self = context;
    self->hooks.answer(self->hooks.context, call - CLIENT_IDS, bytes_slice(*message_p));
    bytes_unref(message_p);
}

static void on_end(void *context, uint64_t call, grpc_code_t code, const char *text)
{
    virtual_node_t *self = context;
    self->hooks.end(self->hooks.context, call - CLIENT_IDS, code, text);
}

static void on_publication(void *context, const slice_t *frames, size_t count)
{
    virtual_node_t *self = context;
    if (self->hooks.publication) {
        self->hooks.publication(self->hooks.context, frames, count);
    }
}

/* ---- delivery ---- */

static void post(virtual_node_t *self, actor_id_t to, msg_t *msg)
{
    if (self->letter_head > 64 && self->letter_head > self->letter_capacity / 2) {
        memmove(self->letters, self->letters + self->letter_head,
                self->letter_count * sizeof *self->letters);
        self->letter_head = 0;
    }
    self->letters = xgrow(self->letters, &self->letter_capacity,
                          self->letter_head + self->letter_count + 1, sizeof *self->letters);
    self->letters[self->letter_head + self->letter_count++] = (letter_t){.to = to, .msg = msg};
}

static void say(virtual_node_t *self, const msg_t *msg, actor_id_t to)
{
    char text[200];
    char line[300];
    msg_print(msg, text, sizeof text);
    snprintf(line, sizeof line, "[%6" PRIu64 "] %-12s %s -> %s", self->now_us / 1000,
             actor_name(msg->from), text, actor_name(to));
    self->hooks.trace(self->hooks.context, line);
}

/* What is no message. */
static void tell(virtual_node_t *self, const char *who, const char *kind, const char *text)
{
    char line[300];
    snprintf(line, sizeof line, "[%6" PRIu64 "] %-12s %s %s", self->now_us / 1000, who, kind, text);
    self->hooks.trace(self->hooks.context, line);
}

static void collect(virtual_node_t *self, actor_id_t id)
{
    outbox_t *outbox = self->outboxes[id];
    if (outbox_fatal_text(outbox)) {
        fprintf(stderr, "%s: %s\n", actor_name(id), outbox_fatal_text(outbox));
        abort();
    }
    for (const outbox_line_t *line; (line = outbox_next_line(outbox));) {
        tell(self, actor_name(id), "LOG", line->text);
    }
    actor_id_t to = ACTOR_NONE;
    msg_t *msg = NULL;
    while ((msg = outbox_take(outbox, &to))) {
        const wiring_edge_t *edge = wiring_find(id, to);
        assert(to == PORT_DISK || (edge && wiring_carries(edge, msg->kind)));
        post(self, to, msg);
    }
}

static void step(virtual_node_t *self, actor_id_t id, msg_t *msg)
{
    step_in_t in = {.now_us = self->now_us, .msg = msg};
    self->actors[id].ops->step(self->actors[id].core, &in, self->outboxes[id]);
    collect(self, id);
}

static void write_to_disk(virtual_node_t *self, msg_t **request_p)
{
    if (self->disk_held) {
        assert(!self->held_write); /* one write at a time */
        self->held_write = *request_p;
        *request_p = NULL;
        return;
    }
    msg_t *done = NULL;
    char *error = NULL;
    int rc = wal_disk_port(self->files, *request_p, &done, &error);
    msg_free(request_p);
    if (rc) {
        tell(self, "node", "STOPS", error);
        free(error);
        self->has_stopped = true;
        return;
    }
    step(self, ACTOR_WAL_WRITER, done);
    step(self, ACTOR_WAL_WRITER, NULL);
    msg_free(&done);
}

static void deliver(virtual_node_t *self, actor_id_t to, msg_t **msg_p, bool ends_turn)
{
    actor_id_t from = (*msg_p)->from;
    msg_credit_t credit = {.messages = (*msg_p)->cost ? 1 : 0, .bytes = (*msg_p)->cost};
    step(self, to, *msg_p);
    if (ends_turn) {
        step(self, to, NULL);
    }
    msg_free(msg_p);
    if (credit.messages) {
        outbox_credit(self->outboxes[from], to, &credit);
    }
}

static void deliver_next(virtual_node_t *self)
{
    letter_t letter = self->letters[self->letter_head++];
    self->letter_count--;
    say(self, letter.msg, letter.to);
    if (letter.to == PORT_DISK) {
        write_to_disk(self, &letter.msg);
        return;
    }
    if (letter.to == ACTOR_WATCH && self->watch_held) {
        *(msg_t **)fifo_push(&self->held_for_watch) = letter.msg;
        return;
    }
    deliver(self, letter.to, &letter.msg, true);
}

static uint64_t next_deadline(const virtual_node_t *self, actor_id_t *who)
{
    uint64_t earliest = DEADLINE_NONE;
    for (int id = 1; id < ACTOR_COUNT; id++) {
        uint64_t at = self->actors[id].ops->deadline(self->actors[id].core);
        if (at < earliest) {
            earliest = at;
            *who = (actor_id_t)id;
        }
    }
    return earliest;
}

/* Until no message waits and no deadline is due. */
static void run(virtual_node_t *self)
{
    for (int steps = 0; steps < STEPS_MAX; steps++) {
        actor_id_t who = ACTOR_NONE;
        if (self->has_stopped) {
            forget_process(self);
            return;
        }
        if (self->letter_count) {
            deliver_next(self);
        } else if (next_deadline(self, &who) <= self->now_us) {
            step(self, who, NULL);
        } else {
            return;
        }
    }
    assert(!"the node does not come to rest");
}

static void make_cores(virtual_node_t *self)
{
    shared_t *store = NULL;
    char *error = NULL;
    int rc = generations_open(self->generations, self->recovered.generation, &store, &error);
    give_up_on(rc, error);
    self->starts++;
    cores_cfg_t cfg = {
        .options = &self->options,
        .memory = self->hooks.memory,
        .log = &self->recovered,
        .store = store,
        .generations = self->generations,
        .level = FEATURE_LEVEL,
        .incarnation = self->starts,
        .seed = self->seed * 1000 + self->starts,
        .segment_bytes = SEGMENT_BYTES,
        .answers = {.context = self, .message = on_answer, .finish = on_end},
        .publications = {.context = self, .publish = on_publication},
        .metrics = self->metrics,
        .peer_metrics = &self->peer_metrics,
    };
    cores_t cores;
    error = cores_new(&cfg, &cores);
    give_up_on(error ? -1 : 0, error);
    shared_unref(&store);
    for (int id = 1; id < ACTOR_COUNT; id++) {
        self->actors[id] = cores.actors[id];
        self->outboxes[id] = wiring_outbox((actor_id_t)id);
    }
    cores_deinit(&cores);
}

void virtual_node_start(virtual_node_t *self)
{
    assert(!self->up);
    char *error = NULL;
    int rc = wal_open(fault_io(self->disk), WAL_DIR, &self->recovered, &error);
    if (rc == 0) {
        rc = wal_disk_new(fault_io(self->disk), WAL_DIR, &self->recovered, SEGMENT_BYTES, NULL,
                          &self->files, &error);
    }
    give_up_on(rc, error);
    make_cores(self);
    self->up = true;
    for (int id = 1; id < ACTOR_COUNT; id++) {
        step(self, (actor_id_t)id, NULL);
    }
    run(self);
}

/* ---- clients and the world ---- */

static api_t *api_of(const virtual_node_t *self)
{
    return self->actors[ACTOR_GRPC_GATEWAY].core;
}

size_t virtual_node_composites(const virtual_node_t *self)
{
    const locks_service_t *locks = api_of(self)->core->service_states[API_SERVICE_LOCKS];
    return locks->idle.count + locks->ready.count + locks->paused.count;
}

void virtual_node_send(virtual_node_t *self, uint64_t call, slice_t message)
{
    bytes_t *bytes = bytes_new(message.data, message.len);
    api_call_message(api_of(self), CLIENT_IDS + call, &bytes, self->now_us);
    step(self, ACTOR_GRPC_GATEWAY, NULL);
    run(self);
}

void virtual_node_be(virtual_node_t *self, const char *user)
{
    self->user = user;
}

uint64_t virtual_node_call(virtual_node_t *self, method_t method, slice_t message, bool more)
{
    uint64_t call = ++self->last_call;
    bytes_t *user = self->user ? bytes_new(self->user, strlen(self->user)) : NULL;
    api_call_t info = {.method = method, .deadline_us = DEADLINE_NONE, .common_name = user};
    api_call_begin(api_of(self), CLIENT_IDS + call, &info, self->now_us);
    bytes_unref(&user);
    bytes_t *bytes = bytes_new(message.data, message.len);
    api_call_message(api_of(self), CLIENT_IDS + call, &bytes, self->now_us);
    if (!more) {
        api_call_half_close(api_of(self), CLIENT_IDS + call, self->now_us);
    }
    step(self, ACTOR_GRPC_GATEWAY, NULL);
    run(self);
    return call;
}

void virtual_node_cancel(virtual_node_t *self, uint64_t call)
{
    api_call_cancel(api_of(self), CLIENT_IDS + call);
    step(self, ACTOR_GRPC_GATEWAY, NULL);
    run(self);
}

zmq_gateway_t *virtual_node_native(const virtual_node_t *self)
{
    return self->actors[ACTOR_ZMQ_GATEWAY].core;
}

void virtual_node_native_turn(virtual_node_t *self)
{
    step(self, ACTOR_ZMQ_GATEWAY, NULL);
    run(self);
}

void virtual_node_tell(virtual_node_t *self, actor_id_t to, msg_t *msg)
{
    step(self, to, msg);
    msg_free(&msg);
    step(self, to, NULL);
    run(self);
}

void virtual_node_hold_disk(virtual_node_t *self, bool hold)
{
    self->disk_held = hold;
    if (!hold && self->held_write) {
        msg_t *request = self->held_write;
        self->held_write = NULL;
        write_to_disk(self, &request);
    }
    run(self);
}

void virtual_node_pass_write(virtual_node_t *self)
{
    assert(self->held_write);
    self->disk_held = false;
    write_to_disk(self, &self->held_write);
    virtual_node_hold_disk(self, true);
}

void virtual_node_hold_watch(virtual_node_t *self, bool hold)
{
    self->watch_held = hold;
    for (fifo_t *held = &self->held_for_watch; !hold && held->count; fifo_pop(held)) {
        deliver(self, ACTOR_WATCH, fifo_front(held), held->count == 1);
    }
    run(self);
}

void virtual_node_fill_disk(virtual_node_t *self, bool full)
{
    fault_io_limit(self->disk, full ? 1 : 0);
}

void virtual_node_advance(virtual_node_t *self, uint64_t micros)
{
    uint64_t until = self->now_us + micros;
    actor_id_t who = ACTOR_NONE;
    uint64_t at = 0;
    while ((at = next_deadline(self, &who)) <= until) {
        self->now_us = at > self->now_us ? at : self->now_us;
        step(self, who, NULL);
        run(self);
    }
    self->now_us = until;
    run(self);
}

uint64_t virtual_node_now_us(const virtual_node_t *self)
{
    return self->now_us;
}

api_status_t virtual_node_status(const virtual_node_t *self)
{
    return api_status(api_of(self));
}

const metrics_t *virtual_node_metrics(const virtual_node_t *self, actor_id_t actor)
{
    return &self->metrics[actor];
}
