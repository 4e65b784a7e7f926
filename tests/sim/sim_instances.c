/* sim --instances: service instances, built from libquoral's own cores, that watch all keys of the clients; and askers
 * that periodically call Applied to find out whether all instances have applied the latest revision. Besides the
 * members' faults, instances crash, pause and lose their connections. Rules:
 *
 *     1. Once Applied has confirmed a revision, no instance that is registered as ready ever uses an older one.
 *     2. After all faults have ended, Applied confirms the latest revision.
 *
 * The watch cache is simulated: it holds what some member has applied, and the program is called back a little
 * later. */
#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "client/native/services/client_registration.h"
#include "native.pb-c.h"
#include "tests/sim/sim.h"

enum { INSTANCES = 5, ASKERS = 2, CALLS_MAX = 16, INBOX_MAX = 64, TTL_S = 3 };
enum { OWNER_FIRST = 160, ASKER_FIRST = OWNER_FIRST + INSTANCES };
enum { TICK_US = 100000, ANSWER_US = 20000, CALLBACK_US = 400000, RESUME_CALLBACK_US = 3000000 };
enum { CRASH_PERMILLE = 3, PAUSE_PERMILLE = 4, BREAK_PERMILLE = 4, PAUSE_MAX_US = 12000000 };

typedef struct {
    native_command_t command;
    uint64_t call; /* the call's id in the client */
    uint32_t code;
    bytes_t *body;
} inbox_frame_t;

typedef struct {
    uint64_t id;   /* the call's id in the member; 0 = free slot */
    uint64_t call; /* the call's id in the client */
    bool is_stream;
    bytes_t *body; /* a unary response, held until the call ends */
} open_call_t;

typedef struct {
    client_session_t *session;
    client_registration_t *registration;
    unsigned process;         /* incremented at each restart */
    uint64_t paused_until_us;
    uint64_t tick;            /* id of the latest wake-up; earlier ones are ignored */
    client_link_t link;
    bool is_at_learner;  /* connected to a learner, which cannot serve it; it reconnects */
    uint32_t slot, life; /* identify the member process that it is connected to */
    uint64_t sent;
    open_call_t calls[CALLS_MAX];
    inbox_frame_t inbox[INBOX_MAX];
    size_t inbox_count;
    int64_t cached, applied; /* the revisions of the cache and of the program */
    uint64_t applied_at_us;  /* when the program will have applied `cached` */
    bool was_paused;         /* its next callback takes longer */
    /* The instance's key, according to the reference. */
    unsigned registered; /* the registered process; 0 = none */
    bool is_ready;
} instance_t;

typedef struct {
    uint64_t call; /* 0 = none */
    uint32_t slot;
    int64_t revision;
} asker_t;

struct instances {
    sim_t *sim;
    instance_t items[INSTANCES];
    asker_t askers[ASKERS];
    uint64_t last_serial;
    int64_t promised; /* the highest revision that Applied has confirmed */
    int64_t wanted;   /* the revision to confirm after all faults have ended */
};

static void wake(instances_t *self, size_t index, uint64_t delay_us)
{
    uint64_t tick = ++self->last_serial << 8 | index;
    if (index < INSTANCES) {
        self->items[index].tick = tick;
    }
    sim_schedule(self->sim, delay_us, (occurrence_t){.kind = EVENT_INSTANCE, .a = tick});
}

/* ---- rule 1 ---- */

static void check(const instances_t *self, size_t index)
{
    const instance_t *item = &self->items[index];
    if (item->is_ready && item->registered == item->process && item->applied < self->promised) {
        sim_fail(self->sim,
                 "revision %" PRId64 " is applied by all, and instance %zu works by %" PRId64,
                 self->promised, index, item->applied);
    }
}

static void promise(instances_t *self, int64_t revision)
{
    sim_trace(self->sim, "revision %" PRId64 " is applied by all", revision);
    self->sim->counts[COUNT_PROMISES]++;
    self->promised = revision > self->promised ? revision : self->promised;
    for (size_t i = 0; i < INSTANCES; i++) {
        check(self, i);
    }
}

void instances_on_change(instances_t *self, const event_t *event)
{
    size_t index = (size_t)(event->key.data[event->key.len - 1] - '0');
    assert(self && index < INSTANCES);
    instance_t *item = &self->items[index];
    slice_t kv = bytes_slice(event->kv);
    const char *process = event->is_delete ? NULL : memmem(kv.data, kv.len, "\"p", 2);
    item->registered = process ? (unsigned)strtoul(process + 2, NULL, 10) : 0;
    item->is_ready = process && !memmem(kv.data, kv.len, "unready", 7);
    check(self, index);
}

/* ---- an instance's process ---- */

/* Clients compact constantly. After a compaction, a member must assume for suspect_ms that any instance may be a
 * suspect, so the value is small. */
#define INSTANCE "{\"address\":\"p%u\",\"follows\":[\"k\"],\"suspect_ms\":3000"

static void start(instances_t *self, size_t index)
{
    static char *endpoints[] = {"tcp://any:1", "tcp://any:2"};
    instance_t *item = &self->items[index];
    char key[32];
    char ready[96];
    char unready[96];
    snprintf(key, sizeof key, "/services/s/%zu", index);
    item->process++;
    snprintf(ready, sizeof ready, INSTANCE "}", item->process);
    snprintf(unready, sizeof unready, INSTANCE ",\"state\":\"unready\"}", item->process);
    item->session = client_session_new(&(client_session_cfg_t){.endpoints = endpoints,
                                                               .endpoints_n = 2,
                                                               .dial_timeout_us = 1000000,
                                                               .waiting_max = 10,
                                                               .nonce = ++self->last_serial});
    item->registration = client_registration_new(
        &(client_registration_cfg_t){.key = slice_str(key), .ttl_s = TTL_S});
    client_registration_follow(item->registration, slice_str(unready));
    client_registration_set(item->registration, slice_str(ready));
    item->cached = item->applied = 0;
    item->link = (client_link_t){0};
}

static member_t *member_of(const instances_t *self, const instance_t *item)
{
    member_t *member = &self->sim->members[item->slot];
    return item->link.number && member->up && member->life == item->life && member->belongs ? member
                                                                                            : NULL;
}

/* Releases the connection's state in both the member and the instance. */
static void disconnect(instances_t *self, instance_t *item)
{
    member_t *member = member_of(self, item);
    for (size_t i = 0; i < CALLS_MAX; i++) {
        open_call_t *call = &item->calls[i];
        if (call->id && member) {
            api_call_cancel(member_api(member, call->id), call->id);
            member_poke_gateway(member, call->id);
        }
        bytes_unref(&call->body);
        *call = (open_call_t){0};
    }
    while (item->inbox_count) {
        bytes_unref(&item->inbox[--item->inbox_count].body);
    }
    item->link = (client_link_t){0};
}

static void end(instances_t *self, instance_t *item)
{
    disconnect(self, item);
    uint64_t now_us = self->sim->now_us;
    client_registration_destroy(&item->registration, item->session, now_us);
    client_session_close(item->session, now_us);
    client_session_destroy(&item->session);
}

/* ---- an instance's connection ---- */

static void answer(instance_t *item, inbox_frame_t response)
{
    assert(item->inbox_count < INBOX_MAX);
    item->inbox[item->inbox_count++] = response;
}

static void welcome(instance_t *item, uint64_t hello)
{
    Quoral__Welcome message = QUORAL__WELCOME__INIT;
    uint8_t *packed = NULL;
    message.heartbeat_ms = 60000;
    message.calls_max = CALLS_MAX - 1;
    message.window_bytes = 1 << 20;
    bytes_t *body = bytes_alloc(quoral__welcome__get_packed_size(&message), &packed);
    quoral__welcome__pack(&message, packed);
    answer(item, (inbox_frame_t){.command = NATIVE_WELCOME, .call = hello, .body = body});
}

static void begin_call(instances_t *self, size_t index, const native_message_t *request)
{
    instance_t *item = &self->items[index];
    member_t *member = member_of(self, item);
    open_call_t *call = item->calls;
    while (call->id) {
        call++;
        assert(call < item->calls + CALLS_MAX);
    }
    char path[128];
    int len = snprintf(path, sizeof path, "/%.*s", (int)request->method.len,
                       (const char *)request->method.data);
    method_t method = method_find(path, (unsigned long)len);
    uint64_t id = ++self->last_serial << 8 | (OWNER_FIRST + index);
    *call = (open_call_t){
        .id = id, .call = request->header.call, .is_stream = method_info(method)->type != RPC_UNARY};
    uint64_t local_us = member_local_us(member);
    api_call_t info = {.method = method, .deadline_us = DEADLINE_NONE};
    bytes_t *body = bytes_new(request->body.data, request->body.len);
    member_call_begin(member, id, info);
    api_call_message(member_api(member, id), id, &body, local_us);
    api_call_half_close(member_api(member, id), id, local_us);
    member_poke_gateway(member, id);
}

static void cancel_call(instances_t *self, instance_t *item, uint64_t number)
{
    member_t *member = member_of(self, item);
    for (size_t i = 0; i < CALLS_MAX; i++) {
        open_call_t *call = &item->calls[i];
        if (call->id && call->call == number) {
            api_call_cancel(member_api(member, call->id), call->id);
            member_poke_gateway(member, call->id);
            bytes_unref(&call->body);
            *call = (open_call_t){0};
            answer(item,
                   (inbox_frame_t){.command = NATIVE_DONE, .call = number, .code = GRPC_CANCELLED});
        }
    }
}

static void serve(instances_t *self, size_t index, const native_message_t *request)
{
    instance_t *item = &self->items[index];
    switch (request->header.command) {
    case NATIVE_HELLO: welcome(item, request->header.call); break;
    case NATIVE_CALL: begin_call(self, index, request); break;
    case NATIVE_CANCEL: cancel_call(self, item, request->header.call); break;
    case NATIVE_PING: answer(item, (inbox_frame_t){.command = NATIVE_PONG}); break;
    default: break;
    }
}

static void deliver_inbox(instance_t *item, uint64_t now_us)
{
    for (size_t i = 0; i < item->inbox_count; i++) {
        inbox_frame_t *response = &item->inbox[i];
        uint8_t header[NATIVE_HEADER_BYTES];
        native_header_write(header, &(native_header_t){.command = response->command,
                                                       .call = response->call,
                                                       .argument = response->code,
                                                       .octets = item->sent});
        slice_t frames[2] = {slice(header, sizeof header), bytes_slice(response->body)};
        bool counts = response->command == NATIVE_REPLY || response->command == NATIVE_DONE;
        item->sent += counts ? native_octets(response->body ? frames[1].len : 0) : 0;
        client_session_message(item->session, item->link.number, frames, response->body ? 2 : 1,
                               now_us);
        bytes_unref(&response->body);
    }
    item->inbox_count = 0;
}

static open_call_t *call_of(instances_t *self, uint64_t id)
{
    instance_t *item = &self->items[(id & 0xff) - OWNER_FIRST];
    for (size_t i = 0; i < CALLS_MAX; i++) {
        if (item->calls[i].id == id) {
            return &item->calls[i];
        }
    }
    return NULL;
}

/* ---- askers ---- */

static void ask(instances_t *self, size_t index)
{
    sim_t *sim = self->sim;
    asker_t *asker = &self->askers[index];
    member_t *member = sim_some_member(sim);
    if (!member) {
        return;
    }
    asker->slot = member->slot;
    asker->revision = reference_revision(sim->reference);
    uint64_t id = ++self->last_serial << 8 | (ASKER_FIRST + index);
    asker->call = id;
    Quoral__KeyRange range = QUORAL__KEY_RANGE__INIT;
    Quoral__KeyRange *ranges[] = {&range};
    Quoral__AppliedRequest request = QUORAL__APPLIED_REQUEST__INIT;
    char key[] = "k0";
    char service[] = "s";
    range.key = (ProtobufCBinaryData){.data = (uint8_t *)key, .len = 2};
    request.service = service;
    request.revision = asker->revision;
    request.changed = ranges;
    request.n_changed = 1;
    request.wait_ms = (uint32_t)sim_below(sim, 6000);
    uint8_t *packed = NULL;
    bytes_t *body = bytes_alloc(quoral__applied_request__get_packed_size(&request), &packed);
    quoral__applied_request__pack(&request, packed);
    uint64_t local_us = member_local_us(member);
    api_call_t info = {.method = METHOD_NATIVE_APPLIED, .deadline_us = DEADLINE_NONE};
    member_call_begin(member, id, info);
    api_call_message(member_api(member, id), id, &body, local_us);
    api_call_half_close(member_api(member, id), id, local_us);
    member_poke_gateway(member, id);
}

static void on_applied_response(instances_t *self, const asker_t *asker, slice_t message)
{
    Quoral__AppliedResponse *response =
        quoral__applied_response__unpack(NULL, message.len, message.data);
    assert(response);
    if (response->applied) {
        promise(self, asker->revision);
    }
    quoral__applied_response__free_unpacked(response, NULL);
}

/* ---- responses from members ---- */

bool instances_own(uint64_t call)
{
    return (call & 0xff) >= OWNER_FIRST && (call & 0xff) < ASKER_FIRST + ASKERS;
}

void instances_on_message(instances_t *self, uint64_t id, slice_t message)
{
    size_t owner = id & 0xff;
    if (owner >= ASKER_FIRST) {
        const asker_t *asker = &self->askers[owner - ASKER_FIRST];
        if (asker->call == id) {
            on_applied_response(self, asker, message);
        }
        return;
    }
    open_call_t *call = call_of(self, id);
    if (call && call->is_stream) {
        answer(&self->items[owner - OWNER_FIRST],
               (inbox_frame_t){.command = NATIVE_REPLY,
                          .call = call->call,
                          .body = bytes_new(message.data, message.len)});
    } else if (call) {
        call->body = bytes_new(message.data, message.len);
    }
}

void instances_on_end(instances_t *self, uint64_t id, grpc_code_t code, const char *text)
{
    size_t owner = id & 0xff;
    if (owner >= ASKER_FIRST) {
        asker_t *asker = &self->askers[owner - ASKER_FIRST];
        asker->call = asker->call == id ? 0 : asker->call;
        return;
    }
    open_call_t *call = call_of(self, id);
    if (call) {
        bool is_at_learner = strcmp(text, api_error_text(API_NOT_SUPPORTED_FOR_LEARNER)) == 0;
        self->items[owner - OWNER_FIRST].is_at_learner |= is_at_learner;
        bytes_t *body = bytes_take(&call->body);
        if (code != GRPC_OK) {
            bytes_unref(&body);
            body = bytes_new(text, strlen(text));
        }
        answer(&self->items[owner - OWNER_FIRST], (inbox_frame_t){.command = NATIVE_DONE,
                                                             .call = call->call,
                                                             .code = (uint32_t)code,
                                                             .body = body});
        *call = (open_call_t){0};
        wake(self, owner - OWNER_FIRST, 1 + sim_below(self->sim, ANSWER_US));
    }
}

/* ---- timers ---- */

/* Opens the connection that the session wants, and breaks it at random or if its member is gone. */
static void update_link(instances_t *self, instance_t *item)
{
    sim_t *sim = self->sim;
    client_link_t wanted = client_session_link(item->session);
    if (wanted.number != item->link.number) {
        disconnect(self, item);
        member_t *member = sim_some_member(sim);
        item->slot = member ? member->slot : 0;
        item->life = member ? member->life : 0;
        item->link = wanted;
        item->sent = 0;
        item->is_at_learner = false;
    }
    bool breaks = item->is_at_learner || (!sim->healed && sim_chance(sim, BREAK_PERMILLE));
    if (item->link.number && (breaks || !member_of(self, item))) {
        uint64_t number = item->link.number;
        disconnect(self, item);
        client_session_broken(item->session, number, "it broke", sim->now_us);
    }
}

/* Advances the simulated cache, and after a delay the program. */
static void advance_cache(instances_t *self, instance_t *item)
{
    sim_t *sim = self->sim;
    if (item->applied < item->cached && sim->now_us >= item->applied_at_us) {
        item->applied = item->cached;
    }
    const member_t *member = sim_some_member(sim);
    if (member && item->applied == item->cached) {
        uint64_t index = api_status(member->apis[0]).applied_index;
        int64_t revision = reference_revision_at(sim->reference, index);
        item->cached = revision > item->cached ? revision : item->cached;
        item->applied_at_us =
            sim->now_us + sim_below(sim, item->was_paused ? RESUME_CALLBACK_US : CALLBACK_US);
        item->was_paused = false;
    }
    client_registration_applied(item->registration, item->applied,
                                reference_changed(sim->reference, item->cached));
}

static void send_output(instances_t *self, size_t index)
{
    instance_t *item = &self->items[index];
    uint64_t now_us = self->sim->now_us;
    slice_t frames[NATIVE_FRAMES_MAX];
    size_t count = 0;
    client_session_step(item->session, now_us);
    client_registration_step(item->registration, item->session, now_us);
    while (member_of(self, item) && client_session_output(item->session, now_us, frames, &count)) {
        native_message_t request;
        native_error_t error = native_decode(NATIVE_FROM_CLIENT, frames, count, &request);
        assert(error == NATIVE_OK);
        serve(self, index, &request);
        wake(self, index, 1 + sim_below(self->sim, ANSWER_US));
    }
}

/* Injects a pause or a crash at random. Returns true if the instance is paused. */
static bool inject_fault(instances_t *self, size_t index)
{
    sim_t *sim = self->sim;
    instance_t *item = &self->items[index];
    if (!sim->healed && sim_chance(sim, PAUSE_PERMILLE)) {
        item->paused_until_us = sim->now_us + sim_below(sim, PAUSE_MAX_US);
        item->was_paused = true;
        sim->counts[COUNT_INSTANCES_PAUSED]++;
        sim_trace(sim, "instance %zu is paused", index);
    } else if (!sim->healed && sim_chance(sim, CRASH_PERMILLE)) {
        sim_trace(sim, "instance %zu crashes", index);
        sim->counts[COUNT_INSTANCES_CRASHED]++;
        end(self, item);
        start(self, index);
    }
    return item->paused_until_us > sim->now_us;
}

static void act(instances_t *self, size_t index)
{
    instance_t *item = &self->items[index];
    uint64_t now_us = self->sim->now_us;
    if (item->paused_until_us > now_us || inject_fault(self, index)) {
        wake(self, index, item->paused_until_us - now_us);
        return;
    }
    wake(self, index, 1 + sim_below(self->sim, TICK_US));
    update_link(self, item);
    deliver_inbox(item, now_us);
    advance_cache(self, item);
    send_output(self, index);
}

void instances_act(instances_t *self, uint64_t tick)
{
    size_t index = tick & 0xff;
    if (index >= INSTANCES) {
        asker_t *asker = &self->askers[index - INSTANCES];
        const member_t *member = &self->sim->members[asker->slot];
        if (asker->call && !member->up) {
            asker->call = 0;
        }
        if (!asker->call) {
            ask(self, index - INSTANCES);
        }
        wake(self, index, 1 + sim_below(self->sim, 2000000));
    } else if (self->items[index].session && self->items[index].tick == tick) {
        act(self, index);
    }
}

void instances_member_gone(instances_t *self, const member_t *member)
{
    for (size_t i = 0; self && i < ASKERS; i++) {
        self->askers[i].call = self->askers[i].slot == member->slot ? 0 : self->askers[i].call;
    }
}

/* ---- lifecycle ---- */

instances_t *instances_new(sim_t *sim)
{
    instances_t *self = xcalloc(1, sizeof *self);
    self->sim = sim;
    for (size_t i = 0; i < INSTANCES; i++) {
        start(self, i);
    }
    for (size_t i = 0; i < INSTANCES + ASKERS; i++) {
        wake(self, i, sim_below(sim, 1000000));
    }
    return self;
}

void instances_stop(instances_t *self)
{
    for (size_t i = 0; self && i < INSTANCES; i++) {
        if (self->items[i].session) {
            end(self, &self->items[i]);
        }
    }
}

void instances_destroy(instances_t **self_p)
{
    if (*self_p) {
        instances_stop(*self_p);
        free(*self_p);
        *self_p = NULL;
    }
}

bool instances_have_applied_all(const sim_t *sim)
{
    instances_t *self = sim->instances;
    if (self && !self->wanted) {
        self->wanted = reference_revision(sim->reference);
    }
    return !self || self->promised >= self->wanted;
}
