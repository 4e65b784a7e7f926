/* A machine that runs quorald with --join. This file stands in for the shell around the joiner, and for the sockets:
 * frames go to addresses, not to IDs, so a process also gets those that were meant for its former self. */
#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/peer/peer_codec.h"
#include "messages/version.h"
#include "store/wal/wal_dir.h"
#include "tests/sim/sim_join.h"

/* The low byte of an EVENT_JOIN's argument. Questions and answers add the asker's slot and the address it asked. */
enum { JOIN_START, JOIN_REEXECUTE, JOIN_TIMER, JOIN_TICK, JOIN_QUESTION, JOIN_ANSWER };
enum { FIRST_ALIAS = 900 }; /* FIRST_ALIAS + n is the DNS name of founder n */
enum { LEADERLESS_US = 5 * ELECTION_US, DAMAGED_TIMEOUT_US = 20 * ELECTION_US };

static void schedule(const member_t *member, uint64_t delay_us, uint64_t what)
{
    sim_schedule(member->sim, delay_us,
                 (occurrence_t){.kind = EVENT_JOIN, .slot = member->slot, .a = what});
}

/* ---- addresses ---- */

static void print_url(char url[MACHINE_URL_BYTES], unsigned address)
{
    (void)snprintf(url, MACHINE_URL_BYTES, "http://h%u:2380", address);
}

void machine_url(const machine_t *machine, char url[MACHINE_URL_BYTES])
{
    print_url(url, machine->address);
}

uint32_t machine_at(const join_world_t *world, uint32_t from, unsigned address)
{
    if (address >= FIRST_ALIAS) {
        uint32_t founder = address - FIRST_ALIAS;
        if (world->shares_dns) {
            return founder + (world->machines[founder].is_off ? world->neighbor_slot : 0);
        }
        return join_first_slot(world, from) + founder;
    }
    for (uint32_t slot = 0; slot < world->count; slot++) {
        const machine_t *machine = &world->machines[slot];
        if (machine->address == address ||
            (address && machine->second_address == address && !machine->is_second_stale)) {
            return slot;
        }
    }
    return SIM_MEMBERS_MAX;
}

static void parse_urls(urls_t *urls, const char *text)
{
    char *error = urls_parse(urls, text);
    assert(!error);
}

static void read_flags(const member_t *member, urls_t *own, join_options_t *join)
{
    const join_world_t *world = member->sim->join;
    const machine_t *machine = machine_of(member);
    char url[MACHINE_URL_BYTES];
    machine_url(machine, url);
    parse_urls(own, url);
    if (!machine->has_join) {
        return;
    }
    buf_t list = {0};
    for (unsigned i = 0; i < (machine->lists_all ? world->count : world->founder_count); i++) {
        print_url(url, world->has_aliases ? FIRST_ALIAS + i : world->machines[i].address);
        buf_printf(&list, "%s%s", i ? "," : "", url);
    }
    char *text = buf_take_text(&list);
    parse_urls(&join->founders, world->expected ? "http://h0:2380" : text);
    join->expected = world->expected;
    free(text);
    join->is_founder = member->slot - join_first_slot(world, member->slot) < world->founder_count;
    join->never_votes = machine->never_votes;
}

void machine_configure(member_t *member)
{
    read_flags(member, &member->options.advertise_peer, &member->options.join);
    free(member->options.name);
    member->options.name = xstrdup(machine_of(member)->name);
    member->options.leader_priority = leader_priority_of(machine_of(member)->priority);
}

/* ---- the disk ---- */

static void create_log(member_t *member, uint64_t id, const bytes_t *configuration, bool joins)
{
    machine_t *machine = machine_of(member);
    member->id = id;
    member_create(member, configuration, joins);
    member->belongs = join_entry(join_committed(member->sim), id) != NULL;
    bytes_unref(&machine->configuration);
    machine->configuration = bytes_ref(configuration);
    machine->configuration_index = joins ? 0 : 1;
}

static void delete_log(member_t *member)
{
    machine_stop(member);
    if (member->exists) {
        join_rules_loses_log(member);
        consensus_wiped(member->sim->consensus, member);
        urls_deinit(&member->options.join.founders);
        member_destroy(member);
        *member = (member_t){.sim = member->sim, .slot = member->slot, .life = member->life};
    }
}

void machine_lose_log(member_t *member)
{
    machine_t *machine = machine_of(member);
    delete_log(member);
    sim_trace(member->sim, "m%u LOSES ITS DATA", member->slot);
    member->sim->counts[COUNT_WIPES]++;
    machine->is_damaged = false;
    bytes_unref(&machine->damaged_configuration);
}

void machine_wipe(member_t *member)
{
    machine_lose_log(member);
    bytes_unref(&machine_of(member)->promise);
    bytes_unref(&machine_of(member)->evidence);
    machine_of(member)->has_set_aside = false;
}

void machine_damage(member_t *member, bool keeps_identity)
{
    machine_t *machine = machine_of(member);
    assert(member->exists);
    machine->is_damaged = true;
    machine->damaged_id = member->id;
    machine->damaged_configuration = keeps_identity ? bytes_ref(machine->configuration) : NULL;
    delete_log(member);
    sim_trace(member->sim, "m%u IS DAMAGED", member->slot);
}

/* ---- the joiner's shell ---- */

static void start_joiner(member_t *member)
{
    sim_t *sim = member->sim;
    machine_t *machine = machine_of(member);
    urls_t own = {0};
    join_options_t join = {0};
    read_flags(member, &own, &join);
    joiner_cfg_t cfg = {.name = machine->name,
                        .peer_urls = &own,
                        .founders = &join.founders,
                        .expected = join.expected,
                        .is_founder = join.is_founder,
                        .never_votes = join.never_votes,
                        .is_open = true,
                        .seed = prng_next(&sim->prng),
                        .incarnation = machine->incarnation,
                        .election_timeout_us = ELECTION_US,
                        .promise = bytes_slice(machine->promise),
                        .evidence = bytes_slice(machine->evidence),
                        .has_set_aside = machine->has_set_aside};
    if (member->up) {
        cfg.mode = JOINER_REGISTERING;
        cfg.member_id = member->id;
        cfg.cluster_id = member->recovered.identity.cluster_id;
        cfg.configuration = bytes_slice(machine->configuration);
    } else if (machine->is_damaged) {
        cfg.mode = JOINER_DAMAGED;
        cfg.timeout_us = DAMAGED_TIMEOUT_US;
        cfg.member_id = machine->damaged_configuration ? machine->damaged_id : 0;
        cfg.cluster_id = cfg.member_id ? sim->cluster_id : 0;
        cfg.configuration = bytes_slice(machine->damaged_configuration);
    }
    sim_trace(sim, "m%u joiner starts in mode %d at h%u", member->slot, cfg.mode, machine->address);
    machine->joiner = joiner_new(&cfg, sim->now_us);
    machine->timer_at_us = sim->now_us;
    schedule(member, 0, JOIN_TIMER);
    urls_deinit(&own);
    urls_deinit(&join.founders);
}

/* Takes ownership of `encoded`. */
static void send_frame(const member_t *member, peer_kind_t kind, bytes_t *encoded,
                       occurrence_t arrival)
{
    const peer_header_t header = {.from = 1, .incarnation = 1, .level = FEATURE_LEVEL};
    peer_msg_t *msg = peer_msg_new(kind, 0);
    msg->u.join.encoded = encoded;
    arrival.kind = EVENT_JOIN;
    arrival.p = peer_frame_encode(&header, msg);
    peer_msg_free(&msg);
    network_deliver(member->sim->network, member->slot, arrival);
}

static void ask(const member_t *member, const joiner_action_t *action)
{
    unsigned address = network_address(slice_str(action->url));
    const occurrence_t arrival = {.slot = machine_at(member->sim->join, member->slot, address),
                                  .a = JOIN_QUESTION | member->slot << 8 | (uint64_t)address << 16};
    send_frame(member, PEER_JOIN, bytes_ref(action->bytes), arrival);
}

static void exit_process(member_t *member)
{
    joiner_destroy(&machine_of(member)->joiner);
    machine_start_after(member, 1 + sim_below(member->sim, 2 * SECOND_US));
}

/* Called between the steps of a durable action. */
static bool crashes_now(member_t *member)
{
    sim_t *sim = member->sim;
    if (sim->healed || !sim_chance(sim, sim->join->crash_permille)) {
        return false;
    }
    sim_trace(sim, "m%u CRASH while joining", member->slot);
    sim->counts[COUNT_CRASHES_IN_JOINING]++;
    exit_process(member);
    return true;
}

static void store_promise(member_t *member, const bytes_t *promise)
{
    machine_t *machine = machine_of(member);
    if (!promise) {
        join_rules_released(member);
    }
    bytes_unref(&machine->promise);
    machine->promise = bytes_ref(promise);
    if (promise) {
        bytes_t *encoded = joiner_answer(machine->joiner, (slice_t){0});
        Quoral__JoinReply *reply = join_reply_decode(bytes_slice(encoded));
        join_rules_promised(member, reply->member_id, reply->cluster_id);
        quoral__join_reply__free_unpacked(reply, NULL);
        bytes_unref(&encoded);
    }
}

static void become_member(member_t *member, const joiner_action_t *action)
{
    machine_t *machine = machine_of(member);
    if (member->sim->accident) {
        member->sim->cluster_id = action->cluster_id; /* for member_create; there may be several */
    } else {
        join_rules_creates_log(member, action);
    }
    if (machine->is_damaged) {
        machine->is_damaged = false;
        machine->has_set_aside = true;
        bytes_unref(&machine->damaged_configuration);
        member->sim->counts[COUNT_SET_ASIDE]++;
        if (crashes_now(member)) {
            return;
        }
    }
    create_log(member, action->member_id, action->bytes, action->kind == JOINER_JOIN);
    if (!crashes_now(member)) {
        joiner_destroy(&machine->joiner);
        machine_start(member);
    }
}

static void write_durably(member_t *member, const joiner_action_t *action)
{
    if (crashes_now(member)) {
        return;
    }
    join_faults_after_action(member);
    if (action->kind == JOINER_FOUND || action->kind == JOINER_JOIN) {
        become_member(member, action);
    } else {
        store_promise(member, action->bytes);
        crashes_now(member);
    }
}

static void look_up_hosts(const member_t *member)
{
    const join_world_t *world = member->sim->join;
    const machine_t *machine = machine_of(member);
    char texts[SIM_MEMBERS_MAX][MACHINE_URL_BYTES];
    url_t items[SIM_MEMBERS_MAX];
    urls_t hosts = {.items = items};
    for (size_t i = 0; i < world->founder_count; i++) {
        if (!(machine->unseen_records >> i & 1)) {
            machine_url(&world->machines[i], texts[i]);
            items[hosts.count++] = (url_t){.text = texts[i]};
        }
    }
    joiner_on_hosts(machine->joiner, &hosts, member->sim->now_us);
}

static void look_up_addresses(const member_t *member, size_t entry)
{
    const join_world_t *world = member->sim->join;
    const machine_t *founder = &world->machines[entry];
    unsigned second = founder->second_address;
    if (world->shares_dns) {
        const machine_t *namesake = &world->machines[world->neighbor_slot + entry];
        second = founder->is_off || namesake->is_off ? 0 : namesake->address;
    }
    char texts[2][MACHINE_URL_BYTES];
    machine_url(founder, texts[0]);
    print_url(texts[1], second);
    const urls_t urls = {.items = (url_t[]){{.text = texts[0]}, {.text = texts[1]}}, .count = second ? 2 : 1};
    joiner_on_addresses(machine_of(member)->joiner, entry, &urls);
}

static void run_joiner(member_t *member)
{
    static const char *const names[] = {"SEND",          "SAVE_PROMISE", "DROP_PROMISE",
                                        "SAVE_EVIDENCE", "WAITING",      "FOUND",
                                        "JOIN",          "REGISTERED",   "FAIL"};
    sim_t *sim = member->sim;
    machine_t *machine = machine_of(member);
    if (machine->joiner && sim->join->expected) {
        look_up_hosts(member);
    }
    for (size_t i = 0; machine->joiner && joiner_checks_names(machine->joiner) && i < sim->join->founder_count; i++) {
        look_up_addresses(member, i);
    }
    joiner_action_t action;
    while (machine->joiner && joiner_next(machine->joiner, sim->now_us, &action)) {
        if (action.kind == JOINER_SEND) {
            ask(member, &action);
            continue;
        }
        sim_trace(sim, "m%u joiner %s %" PRIx64 " %s", member->slot, names[action.kind],
                  action.member_id, action.text ? action.text : "");
        if (member->up && action.kind != JOINER_WAITING) {
            joiner_destroy(&machine->joiner);
            machine->leader_seen_us = sim->now_us;
        } else if (action.kind == JOINER_FAIL) {
            machine->was_refused = true;
            sim->counts[COUNT_REFUSALS]++;
            exit_process(member);
        } else if (action.kind == JOINER_SAVE_EVIDENCE) {
            bytes_unref(&machine->evidence);
            machine->evidence = bytes_ref(action.bytes);
        } else if (action.kind != JOINER_WAITING) {
            write_durably(member, &action);
        }
    }
    uint64_t due_us = machine->joiner ? joiner_deadline(machine->joiner) : DEADLINE_NONE;
    if (due_us < machine->timer_at_us) {
        machine->timer_at_us = due_us;
        schedule(member, due_us - sim->now_us, JOIN_TIMER);
    }
}

/* ---- the process ---- */

void machine_start(member_t *member)
{
    machine_t *machine = machine_of(member);
    machine->is_off = false;
    if (member->up || machine->joiner || member->ended) {
        return;
    }
    if (member->stored_conflict == CONFLICT_EMPTY) {
        accident_check_unused(member);
        machine_wipe(member);
        machine->is_off = false;
    }
    if (member->exists) {
        fault_io_limit(member->disk, 0);
        fault_io_fail(member->disk, 0, 0);
        member_start(member);
    } else {
        machine->has_join = true;
        machine->incarnation = member->sim->now_us + 1;
        start_joiner(member);
    }
}

void machine_start_after(member_t *member, uint64_t delay_us)
{
    machine_of(member)->is_off = false;
    schedule(member, delay_us, JOIN_START);
}

void machine_stop(member_t *member)
{
    if (member->up) {
        member_crash(member, CRASH_LOSE);
    }
    joiner_destroy(&machine_of(member)->joiner);
    machine_of(member)->is_off = true;
}

void machine_on_start(member_t *member)
{
    machine_t *machine = machine_of(member);
    bytes_unref(&machine->promise);
    bytes_unref(&machine->evidence);
    bytes_unref(&machine->configuration);
    machine->configuration =
        bytes_ref(wal_recovered_configuration(&member->recovered, &machine->configuration_index));
    machine->is_off = machine->was_refused = false;
    machine->incarnation = member->sim->now_us + 1;
    machine->leader_seen_us = member->sim->now_us;
    if (machine->has_join && member->stored_conflict == CONFLICT_NONE) {
        start_joiner(member);
    }
}

void machine_on_crash(member_t *member)
{
    joiner_destroy(&machine_of(member)->joiner);
}

void machine_on_conflict(member_t *member)
{
    if (member->stored_conflict == CONFLICT_EMPTY) {
        schedule(member, 0, JOIN_REEXECUTE);
    }
}

/* A member registers again when it has had no leader for a while: its entry may have expired. */
static void tick(member_t *member)
{
    machine_t *machine = machine_of(member);
    schedule(member, ELECTION_US, JOIN_TICK);
    if (!member->up || !machine->has_join || machine->joiner || member->stored_conflict) {
        return;
    }
    if (api_status(member->apis[0]).leader) {
        machine->leader_seen_us = member->sim->now_us;
    } else if (member->sim->now_us - machine->leader_seen_us >= LEADERLESS_US) {
        start_joiner(member);
    }
}

/* ---- frames ---- */

bool machine_send(member_t *member, msg_t *msg)
{
    msg_frame_t *frame = &msg->u.frame;
    occurrence_t arrival = {.kind = EVENT_FRAME, .a = member->slot, .p = bytes_take(&frame->frame)};
    if (frame->route) {
        memcpy(&arrival.a, bytes_slice(frame->route).data, sizeof arrival.a);
        arrival.kind = EVENT_JOIN;
        arrival.slot = arrival.a >> 8 & 0xff;
    } else {
        arrival.slot = network_route(member->sim->network, member->slot, frame->member);
    }
    return network_deliver(member->sim->network, member->slot, arrival);
}

static uint64_t answer_to(uint64_t question)
{
    return question - JOIN_QUESTION + JOIN_ANSWER;
}

static void pass_to_member(member_t *member, const occurrence_t *event)
{
    uint64_t route = answer_to(event->a);
    msg_t *msg = msg_new(MSG_FRAME);
    msg->u.frame =
        (msg_frame_t){.route = bytes_new(&route, sizeof route), .frame = bytes_ref(event->p)};
    member_from_network(member, msg);
}

static void pass_to_joiner(member_t *member, const occurrence_t *event)
{
    joiner_t *joiner = machine_of(member)->joiner;
    peer_frame_t frame;
    peer_msg_t *msg = NULL;
    int rc = peer_frame_open(bytes_slice(event->p), FEATURE_LEVEL, &frame);
    rc = rc ? rc : peer_frame_decode(&frame, &msg);
    assert(rc == 0);
    char url[MACHINE_URL_BYTES];
    print_url(url, (unsigned)(event->a >> 16));
    if (msg->kind == PEER_PING) {
        joiner_on_ping(joiner, frame.header.cluster_id, bytes_slice(msg->u.ping.urls),
                       bytes_slice(msg->u.ping.claim));
    } else if (msg->kind == PEER_JOIN) {
        send_frame(member, PEER_JOIN_REPLY, joiner_answer(joiner, bytes_slice(msg->u.join.encoded)),
                   (occurrence_t){.slot = event->a >> 8 & 0xff, .a = answer_to(event->a)});
    } else if (msg->kind == PEER_JOIN_REPLY) {
        joiner_on_reply(joiner, url, bytes_slice(msg->u.join.encoded));
    }
    peer_msg_free(&msg);
}

void machine_handle(member_t *member, const occurrence_t *event)
{
    machine_t *machine = machine_of(member);
    uint64_t what = event->kind == EVENT_JOIN ? event->a & 0xff : JOIN_ANSWER;
    if (what == JOIN_START && !machine->is_off) {
        machine_start(member);
    } else if (what == JOIN_REEXECUTE && member->up) {
        machine_stop(member);
        machine_start(member);
    } else if (what == JOIN_TICK) {
        tick(member);
    } else if (what == JOIN_TIMER && machine->timer_at_us <= member->sim->now_us) {
        machine->timer_at_us = DEADLINE_NONE;
    } else if (what == JOIN_QUESTION && member->up) {
        pass_to_member(member, event);
    } else if (event->p && machine->joiner) {
        pass_to_joiner(member, event);
    }
    run_joiner(member);
}

/* ---- all machines ---- */

member_t *machine_add(sim_t *sim)
{
    join_world_t *world = sim->join;
    assert(world->count < SIM_MEMBERS_MAX);
    member_t *member = &sim->members[world->count++];
    machine_t *machine = machine_of(member);
    *machine = (machine_t){
        .address = ++world->last_address, .priority = LEADER_PRIORITY_DEFAULT, .is_off = true};
    (void)snprintf(machine->name, sizeof machine->name, "m%u",
                   member->slot - join_first_slot(world, member->slot));
    member->id = 0;
    schedule(member, sim_below(sim, ELECTION_US), JOIN_TICK);
    return member;
}

void machines_bootstrap(sim_t *sim, size_t count)
{
    Quoral__ConfigurationMember members[SIM_MEMBERS_MAX];
    Quoral__ConfigurationMember *list[SIM_MEMBERS_MAX];
    char urls[SIM_MEMBERS_MAX][MACHINE_URL_BYTES];
    char *url_lists[SIM_MEMBERS_MAX];
    for (size_t i = 0; i < count; i++) {
        machine_url(&sim->join->machines[i], urls[i]);
        url_lists[i] = urls[i];
        quoral__configuration_member__init(&members[i]);
        members[i].id = 0xa0 + i;
        members[i].name = sim->join->machines[i].name;
        members[i].peer_urls = &url_lists[i];
        members[i].n_peer_urls = 1;
        list[i] = &members[i];
    }
    Quoral__Configuration configuration = QUORAL__CONFIGURATION__INIT;
    configuration.members = list;
    configuration.n_members = count;
    bytes_t *encoded = join_message_encode(&configuration.base);
    sim->join->cluster_id = sim->cluster_id;
    sim->join->began_static = true;
    for (size_t i = 0; i < count; i++) {
        create_log(&sim->members[i], members[i].id, encoded, false);
    }
    bytes_unref(&encoded);
}

void join_destroy(sim_t *sim)
{
    for (size_t i = 0; i < sim->join->count; i++) {
        machine_t *machine = &sim->join->machines[i];
        joiner_destroy(&machine->joiner);
        bytes_unref(&machine->promise);
        bytes_unref(&machine->evidence);
        bytes_unref(&machine->damaged_configuration);
        bytes_unref(&machine->configuration);
        bytes_unref(&machine->previous_configuration);
        urls_deinit(&sim->members[i].options.join.founders);
    }
    join_rules_destroy(&sim->join->rules);
    free(sim->join);
    sim->join = NULL;
}
