/* The programs of sim --programs: what the seed makes of them, their loop, and the faults that strike them. See
 * sim_programs.h. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/raft_log/configuration.h"
#include "tests/sim/sim_etcd.h"

enum { CLOCK_START_US = 100 * US_PER_S, TURN_MIN_US = 200, TURN_MAX_US = US_PER_S };

uint64_t programs_now_us(const sim_t *sim)
{
    return CLOCK_START_US + sim->now_us;
}

void programs_fail(const programs_t *self, const char *rule, const char *format, ...)
{
    char why[300];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(why, sizeof why, format, args);
    va_end(args);
    sim_fail(self->sim, "rule %s (%s): %s", rule, sickness_text(self), why);
}

void program_wake(program_t *self, uint64_t at_us)
{
    if (at_us < self->wake_us) {
        self->wake_us = at_us;
        sim_schedule_at(self->sim, at_us - CLOCK_START_US, (occurrence_t){.kind = EVENT_PROGRAM, .a = self->index});
    }
}

/* ---- connections ---- */

static program_t *woken_by(const connection_t *connection)
{
    program_t *self = connection->owner;
    program_wake(self, programs_now_us(self->sim) + sim_below(self->sim, 50));
    return self;
}

static void on_accepted(connection_t *connection)
{
    const program_t *self = woken_by(connection);
    client_session_reached(self->session, self->link, 500, programs_now_us(self->sim));
}

static void on_response(connection_t *connection, const slice_t *frames, size_t count)
{
    const program_t *self = woken_by(connection);
    native_message_t message;
    if (native_decode(NATIVE_FROM_SERVER, frames, count, &message) == 0 && message.header.command == NATIVE_DONE) {
        slice_t text = message.header.argument ? message.body : slice_str("");
        sim_trace(self->sim, "p%u: call %" PRIx64 " ends with %u %.*s", self->index, message.header.call,
                  message.header.argument, (int)text.len, (const char *)text.data);
        /* The library then has to decide on a refused write without knowing what became of later ones. */
        if (message.header.argument == GRPC_UNAVAILABLE && !self->sim->healed && sim_chance(self->sim, 200)) {
            connection_reset(connection);
        }
    }
    client_session_message(self->session, self->link, frames, count, programs_now_us(self->sim));
}

static void on_broken(connection_t *connection)
{
    const program_t *self = woken_by(connection);
    client_session_broken(self->session, self->link, "connection lost", programs_now_us(self->sim));
}

static void on_publication(connection_t *connection, const slice_t *frames, size_t count)
{
    program_t *self = woken_by(connection);
    client_feeds_message(&self->feeds, self->events_link, frames, count, programs_now_us(self->sim));
}

static void on_events_broken(connection_t *connection)
{
    program_t *self = woken_by(connection);
    client_feeds_broken(&self->feeds, self->events_link, programs_now_us(self->sim));
}

uint32_t program_slot(const program_t *self)
{
    return self->connection ? self->connection->slot : SIM_MEMBERS_MAX;
}

static void note_call(const program_t *self, const slice_t *frames, size_t count)
{
    native_message_t message;
    if (native_decode(NATIVE_FROM_CLIENT, frames, count, &message) || message.header.command != NATIVE_CALL) {
        return;
    }
    sim_trace(self->sim, "p%u: call %" PRIx64 " asks m%u %.*s", self->index, message.header.call, program_slot(self),
              (int)message.method.len, (const char *)message.method.data);
    if (slice_equal(message.method, slice_str("etcdserverpb.Lease/LeaseRevoke"))) {
        int64_t id = (int64_t)wire_get_u64(message.body, PB_LEASE_REVOKE_REQUEST_ID);
        reference_lease(self->sim->reference, id)->revoke_asked = true;
    }
}

static void follow_session(program_t *self)
{
    static const connection_ops_t ops = {.accepted = on_accepted, .message = on_response, .broken = on_broken};
    slice_t frames[NATIVE_FRAMES_MAX];
    size_t count = 0;
    uint64_t link = client_session_link(self->session).number;
    if (link != self->link) {
        const char *url = client_session_endpoint(self->session);
        sim_trace(self->sim, "p%u DIALS %s (%s)", self->index, link ? url : "nobody",
                  client_session_reason(self->session));
        connection_close(&self->connection);
        self->link = link;
        self->connection = link ? sockets_dial(self->sim->sockets, url, users_key(self), &ops, self) : NULL;
    }
    while (self->connection && client_session_output(self->session, programs_now_us(self->sim), frames, &count)) {
        note_call(self, frames, count);
        connection_send(self->connection, frames, count);
        requests_note_sent(self);
    }
}

static void follow_feeds(program_t *self)
{
    static const connection_ops_t ops = {.message = on_publication, .broken = on_events_broken};
    const client_feeds_link_t *link = client_feeds_link(&self->feeds);
    if (link->number != self->events_link) {
        connection_close(&self->events_connection);
        self->events_link = link->number;
        if (link->number) {
            self->events_connection = sockets_dial(self->sim->sockets, link->url, users_key(self), &ops, self);
        }
    }
    slice_t message;
    while (self->events_connection && client_feeds_subscription(&self->feeds, &message)) {
        connection_subscribe(self->events_connection, slice_skip(message, 1), message.data[0]);
    }
}

/* ---- a process ---- */

/* It follows `turn` in quoral_client_shell.c. */
static void turn(program_t *self)
{
    uint64_t now_us = programs_now_us(self->sim);
    client_session_step(self->session, now_us);
    client_feeds_step(&self->feeds, self->session, client_session_endpoint(self->session), now_us);
    uint64_t due_us = self->index == PROGRAMS ? users_operate(self) : requests_turn(self);
    due_us = earlier(due_us, readers_turn(self));
    due_us = earlier(due_us, services_turn(self));
    due_us = earlier(due_us, locks_turn(self));
    due_us = earlier(due_us, pools_turn(self));
    client_feeds_step(&self->feeds, self->session, client_session_endpoint(self->session), now_us);
    client_session_step(self->session, now_us);
    follow_session(self);
    follow_feeds(self);
    due_us = earlier(due_us, client_session_deadline(self->session));
    due_us = earlier(due_us, client_feeds_deadline(&self->feeds, now_us));
    program_wake(self, due_us < now_us + TURN_MIN_US ? now_us + TURN_MIN_US : earlier(due_us, now_us + TURN_MAX_US));
}

unsigned programs_configured_slots(sim_t *sim)
{
    if (sim->join) {
        return (1U << sim->options.members) - 1;
    }
    configuration_t committed = {0};
    if (configuration_decode(&committed, bytes_slice(reference_configuration(sim->reference)))) {
        sim_fail(sim, "the committed configuration is malformed");
    }
    unsigned slots = 0;
    for (uint32_t slot = 0; slot < SIM_MEMBERS_MAX; slot++) {
        slots |= (unsigned)configuration_is_voter(&committed, sim->members[slot].id) << slot;
    }
    configuration_deinit(&committed);
    return slots;
}

unsigned program_known_slots(const program_t *self)
{
    buf_t list = {0};
    client_session_list_endpoints(self->session, &list);
    unsigned slots = 0;
    for (slice_t rest = buf_slice(&list); rest.len > 0;) {
        slots |= 1U << sockets_slot_of(slice_take_until(&rest, ','));
    }
    buf_deinit(&list);
    return slots;
}

static void choose_endpoints(program_t *self)
{
    unsigned slots = programs_configured_slots(self->sim);
    uint32_t first = (uint32_t)sim_below(self->sim, SIM_MEMBERS_MAX);
    for (uint32_t i = 0; i < SIM_MEMBERS_MAX && !(self->habits.has_one_endpoint && self->endpoint_count); i++) {
        uint32_t slot = (first + 2 * i) % SIM_MEMBERS_MAX; /* a step of 1 would favor the lowest slot */
        if (slots >> slot & 1) {
            self->endpoints[self->endpoint_count++] = xasprintf("tcp://m%u:%d", slot, REQUEST_PORT);
        }
    }
}

static void start(program_t *self)
{
    self->life++;
    choose_endpoints(self);
    self->session = client_session_new(&(client_session_cfg_t){.endpoints = self->endpoints,
                                                               .endpoints_n = self->endpoint_count,
                                                               .dial_timeout_us = US_PER_S,
                                                               .waiting_max = 10000,
                                                               .learns = self->habits.learns,
                                                               .nonce = prng_next(&self->sim->prng)});
    users_log_in(self);
    readers_start(self);
}

/* As with SIGKILL, nothing more is sent, and the kernel closes the connections. */
void program_kill(program_t *self)
{
    if (!self->session) {
        return;
    }
    uint64_t now_us = programs_now_us(self->sim);
    sim_trace(self->sim, "p%u IS KILLED", self->index);
    locks_stop(self);
    services_stop(self);
    pools_stop(self);
    readers_stop(self);
    client_feeds_deinit(&self->feeds, self->session, now_us);
    client_session_close(self->session, now_us);
    client_session_destroy(&self->session);
    connection_close(&self->connection);
    connection_close(&self->events_connection);
    for (size_t i = 0; i < self->endpoint_count; i++) {
        free(self->endpoints[i]);
    }
    *self = (program_t){.all = self->all,
                        .sim = self->sim,
                        .index = self->index,
                        .habits = self->habits,
                        .wake_us = self->wake_us,
                        .harm_us = self->harm_us,
                        .life = self->life};
}

void program_restart(program_t *self)
{
    program_kill(self);
    start(self);
    program_wake(self, programs_now_us(self->sim));
}

/* ---- faults ---- */

static connection_t *some_connection(program_t *self)
{
    connection_t *subscriber = self->subscription.connections[sim_below(self->sim, self->endpoint_count)];
    if (subscriber && sim_chance(self->sim, 300)) {
        return subscriber;
    }
    return self->events_connection && sim_chance(self->sim, 300) ? self->events_connection : self->connection;
}

static void harm(program_t *self)
{
    sim_t *sim = self->sim;
    connection_t *connection = some_connection(self);
    uint64_t what = sim_below(sim, 8);
    self->harm_us = programs_now_us(sim) + sim_below(sim, 6ULL * US_PER_S);
    if (what == 0) {
        sim->counts[COUNT_PROGRAMS_KILLED]++;
        program_restart(self);
    } else if (what == 1) {
        /* A write overtakes a refused one only if room becomes free between the two, which takes many attempts. */
        programs_rush(self->all, sim->options.has_tiny_budgets ? 2 * US_PER_S : 100000);
    } else if (connection && what < 4) {
        sim->counts[COUNT_PROGRAM_RESETS]++;
        connection_reset(connection);
    } else if (connection) {
        sim->counts[COUNT_PROGRAM_STALLS]++;
        connection_stall(connection, what < 6, sim_below(sim, 4ULL * US_PER_S));
    }
}

void programs_act(programs_t *self, uint64_t index)
{
    if (index > PROGRAMS && index < FIRST_POOL_EVENT) {
        etcd_act(self->etcd, index - PROGRAMS - 1);
        return;
    }
    program_t *program = index <= PROGRAMS ? &self->items[index] : pools_act(self->pools, index);
    uint64_t now_us = programs_now_us(self->sim);
    if (!program || self->has_ended || now_us < program->wake_us) {
        return;
    }
    if (!program->session) {
        start(program);
    } else if (!self->sim->healed && now_us >= program->harm_us && index != PROGRAMS) {
        harm(program);
    }
    program->wake_us = DEADLINE_NONE;
    turn(program);
}

void programs_rush(programs_t *self, uint64_t micros)
{
    self->rush_until_us = programs_now_us(self->sim) + micros;
    for (program_t *program = self->items; micros && program < self->items + PROGRAMS; program++) {
        program->requester.next_us = 0;
        program_wake(program, programs_now_us(self->sim));
    }
}

/* ---- what the reference reports ---- */

void programs_on_change(programs_t *self, const event_t *event, const change_t *change)
{
    slice_t key = event->key;
    if (slice_starts_with(key, slice_str(LOCK_NAME))) {
        locks_on_change(self, key, change);
    } else if (slice_starts_with(key, slice_str(SERVICE_PREFIX))) {
        services_on_change(self, event, change);
    } else if (slice_starts_with(key, slice_str(MUTEX_NAME))) {
        leases_on_change(self->etcd, key, change);
    } else {
        requests_on_change(self, change);
        outcomes_on_change(self->etcd, change);
    }
}

void programs_on_expiry(programs_t *self, int64_t lease)
{
    requests_on_expiry(self, lease);
    locks_on_expiry(self, lease);
    leases_on_expiry(self->etcd, lease);
}

/* ---- the mix ---- */

void programs_options(sim_t *sim)
{
    sim_options_t *options = &sim->options;
    options->members = options->members < 3 ? 3 : options->members;
    options->spares_disks = !options->has_full_disks && !sim_chance(sim, 200);
    options->has_full_disks = true;
    options->keeps_members = sim_chance(sim, 700);
    options->has_small_memory = sim_chance(sim, 300);
    options->old_permille = 0;
    options->corrupt_check_us = 0;
    options->clients = 2;
    options->think_us = 400000;
    options->first_serial = 1 << 24 | 1 << 20; /* the IDs of local calls and of calls_open are different */
}

/* One habit can hide a fault of another: any stream tells a program that its member is stopping, for example. So some
 * programs have few habits, or none. */
static habits_t draw_habits(sim_t *sim, uint32_t index)
{
    static const lock_use_t lock_uses[] = {LOCKS_WAITING, LOCKS_WAITING, LOCKS_TRYING, LOCKS_BY_SERVICE};
    uint32_t permille = sim_chance(sim, 400) ? 40 : 350;
    habits_t habits = {.user = index == PROGRAMS - 1 ? USER_GUEST : (user_t)sim_below(sim, USER_GUEST)};
    habits.writes = index == 0 || sim_chance(sim, 500);
    habits.reads = sim_chance(sim, permille);
    habits.caches = sim_chance(sim, permille);
    habits.watches = sim_chance(sim, permille);
    habits.subscribes = sim_chance(sim, permille / 2);
    habits.observes = sim_chance(sim, permille / 2);
    habits.registers = habits.user == USER_GUEST || sim_chance(sim, permille);
    habits.locks = sim_chance(sim, 2 * permille) ? lock_uses[sim_below(sim, 4)] : LOCKS_NOTHING;
    habits.is_patient = sim_chance(sim, 300);
    habits.has_one_endpoint = index > 0 && sim_chance(sim, 300);
    habits.learns = sim_chance(sim, 750);
    habits.depth = sim_chance(sim, 700) ? PIPELINE_DEPTH : 1;
    return habits;
}

programs_t *programs_new(sim_t *sim)
{
    static const security_t securities[] = {SECURITY_NONE, SECURITY_PASSWORDS, SECURITY_SECRET, SECURITY_SECRET};
    programs_t *self = xcalloc(1, sizeof *self);
    self->sim = sim;
    self->security = securities[sim_below(sim, sizeof securities / sizeof *securities)];
    self->has_large_values = sim_chance(sim, 200);
    self->has_slow_claims = sim_chance(sim, 250);
    sim->sockets = sockets_new(sim);
    users_init(self);
    for (uint32_t i = 0; i <= PROGRAMS; i++) {
        program_t *program = &self->items[i];
        *program = (program_t){.all = self, .sim = sim, .index = i, .wake_us = DEADLINE_NONE};
        program->habits = i < PROGRAMS ? draw_habits(sim, i) : (habits_t){.user = USER_ROOT, .learns = true};
        program->habits.subscribes &= self->security != SECURITY_PASSWORDS; /* a SUB socket cannot log in */
        if (i < PROGRAMS || self->security != SECURITY_NONE) {
            program_wake(program, programs_now_us(sim) + sim_below(sim, US_PER_S));
        }
    }
    self->etcd = etcd_new(self);
    self->pools = pools_new(self);
    return self;
}

void programs_end(programs_t *self)
{
    self->has_ended = true;
    etcd_end(self->etcd);
    pools_end(self->pools);
    for (program_t *program = self->items; program <= self->items + PROGRAMS; program++) {
        program_kill(program);
    }
}

void programs_destroy(programs_t **self_p)
{
    programs_t *self = *self_p;
    *self_p = NULL;
    sockets_destroy(&self->sim->sockets);
    etcd_destroy(&self->etcd);
    pools_destroy(&self->pools);
    requests_free(self);
    bytes_unref(&self->root_name);
    buf_deinit(&self->operation.body);
    free(self->claims);
    free(self);
}
