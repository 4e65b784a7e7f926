/* client_shards: many instances against a model of a store with leases. Requests and responses are delayed or lost,
 * views lag, and processes are paused past their lease, killed and restarted. No shard may have two active owners,
 * tokens must increase, and after the last fault the shards must be spread evenly and stop moving. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/prng.h"
#include "base/xalloc.h"
#include "client/native/services/client_shards.h"
#include "client/native/services/client_spread.h"
#include "tests/support/test.h"

enum {
    TTL_S = 10,
    LONG_TTL_S = 100,
    PROCESSES = 8,
    SHARDS = 21,
    NAMES = PROCESSES,
    OPERATIONS = 4 * PROCESSES,
    LEASES = 4096,
    STEP_US = 20000,
    STABLE_US = 2000000,
    SEEDS = 50,
};
#define S ((uint64_t)1000000)

/* ---- the store ---- */

typedef struct {
    client_shards_change_t change;
    char key[40];
    char value[16];
} record_t;

typedef struct {
    bool is_there;
    int64_t lease;
    int64_t created;
    int64_t modified;
    char value[16];
} row_t;

/* A request in flight, and its response. */
typedef struct {
    size_t process; /* PROCESSES if the sender no longer waits */
    bool is_of_lease;
    client_lease_want_t lease_want;
    client_shards_want_t want;
    int64_t lease;
    uint64_t carried_out_us; /* UINT64_MAX if lost or already delivered */
    uint64_t answered_us;
    bool is_lost; /* the answer */
    bool succeeded;
    int64_t result; /* a revision, or the lease's id; 0: there is no such lease */
} operation_t;

typedef struct {
    client_shards_t *shards; /* NULL if the process is not running */
    size_t name;
    uint32_t weight;
    size_t seen; /* of the history */
    uint64_t blind_until_us;
    uint64_t stopped_until_us;
    int64_t working[SHARDS];      /* the application's token for the shard, or 0 */
    uint64_t finished_us[SHARDS]; /* when it releases the shard; 0 if not requested */
} process_t;

typedef struct {
    prng_t prng;
    uint64_t now_us;
    int64_t ttl_s;
    int64_t revision;
    int64_t leases;
    uint64_t expires_us[LEASES];
    row_t number;
    row_t members[NAMES];
    row_t owners[SHARDS];
    record_t *history;
    size_t history_n;
    size_t history_capacity;
    process_t processes[PROCESSES];
    operation_t operations[OPERATIONS];
    int64_t newest[SHARDS]; /* last token given to an application */
    unsigned moves;         /* shards claimed */
    bool has_faults;
    bool is_away; /* the store is unreachable */
} world_t;

static bool chance(world_t *w, uint64_t in_ten_thousand)
{
    return prng_below(&w->prng, 10000) < in_ten_thousand;
}

static void write_row(world_t *w, row_t *row, const char *key, const char *value, int64_t lease)
{
    w->history = xgrow(w->history, &w->history_capacity, w->history_n + 1, sizeof *w->history);
    record_t *record = &w->history[w->history_n++];
    *record = (record_t){0};
    row->created = row->is_there ? row->created : w->revision;
    row->modified = w->revision;
    row->is_there = value != NULL;
    row->lease = lease;
    snprintf(record->key, sizeof record->key, "/shards/s/%s", key);
    snprintf(record->value, sizeof record->value, "%s", value ? value : "");
    snprintf(row->value, sizeof row->value, "%s", record->value);
    record->change = (client_shards_change_t){.deleted = !value,
                                              .create_revision = row->created,
                                              .mod_revision = w->revision,
                                              .lease = lease};
}

static void write_member(world_t *w, size_t name, const char *value, int64_t lease)
{
    char key[24];
    snprintf(key, sizeof key, "instances/i%zu", name);
    write_row(w, &w->members[name], key, value, lease);
}

static void write_owner(world_t *w, uint32_t shard, const char *value, int64_t lease)
{
    char key[16];
    snprintf(key, sizeof key, "%u", shard);
    write_row(w, &w->owners[shard], key, value, lease);
}

static bool lives(const world_t *w, int64_t lease)
{
    return lease > 0 && w->expires_us[lease] > w->now_us;
}

static void end_lease(world_t *w, int64_t lease)
{
    w->expires_us[lease] = 0;
    w->revision++;
    for (size_t i = 0; i < NAMES; i++) {
        if (w->members[i].is_there && w->members[i].lease == lease) {
            write_member(w, i, NULL, 0);
        }
    }
    for (uint32_t i = 0; i < SHARDS; i++) {
        if (w->owners[i].is_there && w->owners[i].lease == lease) {
            write_owner(w, i, NULL, 0);
        }
    }
}

static int64_t modified(const row_t *row)
{
    return row->is_there ? row->modified : 0;
}

static bool is_empty(const world_t *w)
{
    bool is_some = false;
    for (size_t i = 0; i < NAMES; i++) {
        is_some = is_some || w->members[i].is_there;
    }
    for (size_t i = 0; i < SHARDS; i++) {
        is_some = is_some || w->owners[i].is_there;
    }
    return !is_some;
}

/* A new owner must be the only one working on the shard, unless the other's lease has expired. */
static void check_claim(const world_t *w, uint32_t shard)
{
    for (size_t i = 0; i < PROCESSES; i++) {
        const process_t *process = &w->processes[i];
        if (process->shards && process->working[shard]) {
            assert_false(lives(w, client_shards_lease(process->shards)->id));
        }
    }
}

static bool holds(const world_t *w, const operation_t *operation, size_t name)
{
    const client_shards_want_t *want = &operation->want;
    bool is_agreed = w->number.is_there && atoi(w->number.value) == SHARDS;
    switch (want->kind) {
    case CLIENT_SHARDS_WANTS_NUMBER: return modified(&w->number) == want->revision && is_empty(w);
    case CLIENT_SHARDS_WANTS_REPAIR: return !w->number.is_there;
    case CLIENT_SHARDS_WANTS_JOIN:
        return is_agreed && modified(&w->members[name]) == want->revision;
    case CLIENT_SHARDS_WANTS_CLAIM:
        for (size_t i = 0; i < want->n; i++) {
            is_agreed = is_agreed && !w->owners[want->shards[i]].is_there;
        }
        return is_agreed && w->members[name].is_there && w->members[name].lease == operation->lease;
    default:
        for (size_t i = 0; i < want->n; i++) {
            const row_t *owner = &w->owners[want->shards[i]];
            if (!owner->is_there || owner->created != want->tokens[i]) {
                return false;
            }
        }
        return true;
    }
}

static void write_all(world_t *w, const operation_t *operation, size_t name)
{
    const client_shards_want_t *want = &operation->want;
    char text[16];
    if (want->kind == CLIENT_SHARDS_WANTS_NUMBER || want->kind == CLIENT_SHARDS_WANTS_REPAIR) {
        snprintf(text, sizeof text, "%d", SHARDS);
        write_row(w, &w->number, "count", text, 0);
    }
    if (want->kind == CLIENT_SHARDS_WANTS_NUMBER || want->kind == CLIENT_SHARDS_WANTS_JOIN) {
        snprintf(text, sizeof text, "%u", want->weight);
        write_member(w, name, text, operation->lease);
    }
    for (size_t i = 0; i < want->n; i++) {
        bool is_claim = want->kind == CLIENT_SHARDS_WANTS_CLAIM;
        if (is_claim) {
            check_claim(w, want->shards[i]);
            w->moves++;
        }
        write_owner(w, want->shards[i], is_claim ? "{}" : NULL, is_claim ? operation->lease : 0);
    }
}

static void carry_out(world_t *w, operation_t *operation)
{
    int64_t lease = operation->lease;
    operation->carried_out_us = UINT64_MAX;
    if (!operation->is_of_lease) {
        size_t name = w->processes[operation->process].name;
        /* Every instance that has a lease writes with it. */
        operation->succeeded = holds(w, operation, name) && lives(w, lease);
        if (operation->succeeded) {
            w->revision++;
            write_all(w, operation, name);
        }
        operation->result = w->revision;
    } else if (operation->lease_want == CLIENT_LEASE_WANTS_GRANT) {
        assert_true(++w->leases < LEASES);
        operation->result = w->leases;
        w->expires_us[w->leases] = w->now_us + (uint64_t)w->ttl_s * S;
    } else if (operation->lease_want == CLIENT_LEASE_WANTS_KEEP_ALIVE) {
        operation->result = lives(w, lease) ? lease : 0;
        w->expires_us[lease] =
            lives(w, lease) ? w->now_us + (uint64_t)w->ttl_s * S : w->expires_us[lease];
    } else if (lives(w, lease)) {
        end_lease(w, lease);
    }
}

/* ---- the way between ---- */

static operation_t *send(world_t *w, size_t process)
{
    for (size_t i = 0; i < OPERATIONS; i++) {
        operation_t *free_one = &w->operations[i];
        if (free_one->carried_out_us == UINT64_MAX && free_one->answered_us == UINT64_MAX) {
            *free_one = (operation_t){.process = process};
            free_one->carried_out_us = w->now_us + prng_below(&w->prng, 50000);
            free_one->answered_us = free_one->carried_out_us + prng_below(&w->prng, 50000);
            if (w->is_away) {
                free_one->is_lost = true;
                free_one->carried_out_us = UINT64_MAX;
            } else if (w->has_faults && chance(w, 500)) {
                free_one->is_lost = true;
                free_one->answered_us = w->now_us + prng_below(&w->prng, 5 * S);
                bool is_never = chance(w, 5000);
                free_one->carried_out_us =
                    is_never ? UINT64_MAX : w->now_us + prng_below(&w->prng, 2 * S);
            }
            return free_one;
        }
    }
    fail_msg("too many operations");
    return NULL;
}

static void answer(world_t *w, operation_t *operation)
{
    operation->answered_us = UINT64_MAX;
    client_shards_t *shards = w->processes[operation->process].shards;
    client_lease_t *lease = client_shards_lease(shards);
    if (operation->is_of_lease && operation->is_lost) {
        client_lease_failed(lease, w->now_us, GRPC_UNAVAILABLE);
    } else if (operation->is_of_lease) {
        int64_t id = operation->result;
        client_lease_answered(lease, w->now_us, id, id ? w->ttl_s : 0);
    } else if (operation->is_lost) {
        client_shards_failed(shards, w->now_us);
    } else {
        client_shards_answered(shards, w->now_us, operation->succeeded, operation->result);
    }
}

static void move_operations(world_t *w)
{
    for (size_t i = 0; i < OPERATIONS; i++) {
        operation_t *operation = &w->operations[i];
        if (operation->carried_out_us <= w->now_us) {
            carry_out(w, operation);
        }
        const process_t *process = &w->processes[operation->process];
        if (operation->answered_us <= w->now_us && process->stopped_until_us <= w->now_us) {
            answer(w, operation);
        }
    }
    for (int64_t lease = 1; lease <= w->leases; lease++) {
        if (w->expires_us[lease] && w->expires_us[lease] <= w->now_us) {
            end_lease(w, lease);
        }
    }
}

/* ---- processes ---- */

static void look(world_t *w, process_t *process)
{
    if (w->now_us < process->blind_until_us) {
        return;
    }
    for (; process->seen < w->history_n; process->seen++) {
        record_t *record = &w->history[process->seen];
        client_shards_change_t change = record->change;
        change.key = slice_str(record->key);
        change.value = slice_str(record->value);
        client_shards_change(process->shards, &change, w->now_us);
    }
    client_shards_revision(process->shards, w->revision);
}

static void tell(world_t *w, process_t *process, const client_shards_event_t *event)
{
    uint32_t shard = event->shard;
    if (event->kind == CLIENT_SHARDS_OWNED) {
        assert_int_equal(process->working[shard], 0);
        assert_true(event->token >= w->newest[shard]);
        w->newest[shard] = event->token;
        process->working[shard] = event->token;
        process->finished_us[shard] = 0;
    } else {
        assert_int_equal(process->working[shard], event->token);
        if (event->kind == CLIENT_SHARDS_LOST) {
            process->working[shard] = 0;
        } else {
            process->finished_us[shard] =
                w->now_us + prng_below(&w->prng, w->has_faults ? 3 * S : 1000);
        }
    }
}

static void ask(world_t *w, size_t number)
{
    client_shards_t *shards = w->processes[number].shards;
    client_lease_t *lease = client_shards_lease(shards);
    client_lease_want_t lease_want = client_lease_want(lease, w->now_us);
    if (lease_want != CLIENT_LEASE_WANTS_NOTHING) {
        operation_t *operation = send(w, number);
        operation->is_of_lease = true;
        operation->lease_want = lease_want;
        operation->lease = lease->id;
    }
    client_shards_want_t want;
    if (client_shards_want(shards, w->now_us, &want)) {
        operation_t *operation = send(w, number);
        operation->want = want;
        operation->lease = lease->id;
    }
}

static void turn(world_t *w, size_t number)
{
    process_t *process = &w->processes[number];
    look(w, process);
    client_shards_set(process->shards, process->weight, false);
    client_shards_step(process->shards, w->now_us);
    client_shards_event_t event;
    while (client_shards_event(process->shards, &event)) {
        tell(w, process, &event);
    }
    for (uint32_t i = 0; i < SHARDS; i++) {
        if (process->working[i] && process->finished_us[i] &&
            process->finished_us[i] <= w->now_us) {
            client_shards_release(process->shards, i, process->working[i]);
            process->working[i] = 0;
        }
    }
    ask(w, number);
}

static void start_as(world_t *w, size_t number, size_t name, uint32_t weight)
{
    process_t *process = &w->processes[number];
    *process = (process_t){.name = name, .weight = weight};
    char instance[8];
    snprintf(instance, sizeof instance, "i%zu", name);
    process->shards = client_shards_new(&(client_shards_cfg_t){.service = "s",
                                                               .instance = instance,
                                                               .shards = SHARDS,
                                                               .ttl_s = w->ttl_s,
                                                               .stable_us = STABLE_US});
}

static void start(world_t *w, size_t number, uint32_t weight)
{
    start_as(w, number, number, weight);
}

/* A crash: the lease and the requests in flight live on for a while. */
static void stop(world_t *w, size_t number)
{
    client_shards_destroy(&w->processes[number].shards);
    for (size_t i = 0; i < OPERATIONS; i++) {
        if (w->operations[i].process == number) {
            w->operations[i].answered_us = UINT64_MAX;
        }
    }
}

/* A clean shutdown, which releases everything. */
static void leave(world_t *w, size_t number)
{
    int64_t lease = client_shards_lease(w->processes[number].shards)->id;
    stop(w, number);
    if (lives(w, lease)) {
        end_lease(w, lease);
    }
}

/* ---- time ---- */

/* No running process works on a shard without a live lease, so no two ever do. */
static void check_owners(const world_t *w)
{
    for (uint32_t shard = 0; shard < SHARDS; shard++) {
        unsigned owners = 0;
        for (size_t i = 0; i < PROCESSES; i++) {
            const process_t *process = &w->processes[i];
            if (process->shards && process->working[shard]) {
                owners += client_shards_token(process->shards, shard, w->now_us) != 0;
                assert_true(process->stopped_until_us > w->now_us ||
                            lives(w, client_shards_lease(process->shards)->id));
            }
        }
        assert_true(owners <= 1);
    }
}

/* Deletes an instance's key or the shard count. Deleting a shard's key would only void the guarantee under test. */
static void delete_by_hand(world_t *w, size_t name)
{
    w->revision++;
    if (chance(w, 5000) && w->number.is_there) {
        write_row(w, &w->number, "count", NULL, 0);
    } else if (w->members[name].is_there) {
        write_member(w, name, NULL, 0);
    }
}

static void strike(world_t *w)
{
    size_t number = prng_below(&w->prng, PROCESSES);
    process_t *process = &w->processes[number];
    if (!process->shards) {
        start(w, number, 1 + (uint32_t)prng_below(&w->prng, 3));
        return;
    }
    switch (prng_below(&w->prng, 7)) {
    case 0: stop(w, number); break;
    case 1: leave(w, number); break;
    case 2: process->blind_until_us = w->now_us + prng_below(&w->prng, 15 * S); break;
    case 3: process->weight = (uint32_t)prng_below(&w->prng, 4); break;
    case 4: delete_by_hand(w, number); break;
    default: process->stopped_until_us = w->now_us + prng_below(&w->prng, 2 * TTL_S * S); break;
    }
}

static void run(world_t *w, uint64_t duration_us)
{
    uint64_t end_us = w->now_us + duration_us;
    for (; w->now_us < end_us; w->now_us += STEP_US) {
        move_operations(w);
        for (size_t i = 0; i < PROCESSES; i++) {
            if (w->processes[i].shards && w->processes[i].stopped_until_us <= w->now_us) {
                turn(w, i);
            }
        }
        check_owners(w);
        if (w->has_faults && chance(w, 100)) {
            strike(w);
        }
    }
}

static world_t *new_world(uint64_t seed)
{
    world_t *w = xcalloc(1, sizeof *w);
    w->prng.state = seed;
    w->now_us = 100 * S;
    w->ttl_s = TTL_S;
    w->revision = 1;
    for (size_t i = 0; i < OPERATIONS; i++) {
        w->operations[i].carried_out_us = w->operations[i].answered_us = UINT64_MAX;
    }
    return w;
}

static void free_world(world_t *w)
{
    for (size_t i = 0; i < PROCESSES; i++) {
        client_shards_destroy(&w->processes[i].shards);
    }
    free(w->history);
    free(w);
}

static uint32_t working(const world_t *w, size_t number)
{
    uint32_t n = 0;
    for (uint32_t i = 0; i < SHARDS; i++) {
        n += w->processes[number].working[i] != 0;
    }
    return n;
}

/* Each running instance has its share by weight, within one, and no shard is free. */
static void check_balance(const world_t *w)
{
    uint64_t weights = 0;
    uint32_t all = 0;
    for (size_t i = 0; i < PROCESSES; i++) {
        weights += w->processes[i].shards ? w->processes[i].weight : 0;
    }
    for (size_t i = 0; i < PROCESSES; i++) {
        if (w->processes[i].shards && weights > 0) {
            uint64_t part = SHARDS * w->processes[i].weight;
            assert_in_range(working(w, i), part / weights, (part + weights - 1) / weights);
            all += working(w, i);
        }
    }
    assert_int_equal(all, weights > 0 ? SHARDS : 0);
}

/* ---- tests ---- */

TEST(shards_have_one_owner_whatever_happens_and_are_spread_evenly_afterwards)
{
    const char *many = getenv("QUORAL_SEEDS"); /* "FIRST COUNT", for ./dev hunt */
    uint64_t first = 1;
    uint64_t count = SEEDS;
    assert_true(!many || sscanf(many, "%" SCNu64 " %" SCNu64, &first, &count) == 2);
    for (uint64_t seed = first; seed < first + count; seed++) {
        if (many) {
            printf("seed %" PRIu64 "\n", seed);
        }
        world_t *w = new_world(seed);
        for (size_t i = 0; i < PROCESSES / 2; i++) {
            start(w, i, 1);
        }
        w->has_faults = true;
        run(w, 120 * S);
        w->has_faults = false;
        for (size_t i = 0; i < PROCESSES; i++) {
            w->processes[i].stopped_until_us = w->processes[i].blind_until_us = 0;
        }
        run(w, 120 * S);
        check_balance(w);
        unsigned moves = w->moves;
        run(w, 60 * S);
        assert_int_equal(w->moves, moves);
        free_world(w);
    }
}

TEST(only_what_must_move_does)
{
    world_t *w = new_world(1);
    for (size_t i = 0; i < 3; i++) {
        start(w, i, 1);
    }
    run(w, 10 * S);
    check_balance(w);
    assert_int_equal(w->moves, SHARDS); /* instances that start together share immediately */
    start(w, 3, 1);
    run(w, 10 * S);
    check_balance(w);
    assert_int_equal(w->moves, SHARDS + SHARDS / 4);
    uint32_t left = working(w, 1);
    leave(w, 1);
    run(w, 1 * S); /* free shards are claimed without delay */
    check_balance(w);
    assert_int_equal(w->moves, SHARDS + SHARDS / 4 + left);
    free_world(w);
}

TEST(one_that_comes_and_goes_moves_little)
{
    world_t *w = new_world(1);
    start(w, 0, 1);
    start(w, 1, 1);
    run(w, 10 * S);
    unsigned moves = w->moves;
    for (unsigned i = 0; i < 100; i++) { /* too short to become stable */
        start(w, 2, 1);
        run(w, S);
        leave(w, 2);
        run(w, S);
    }
    assert_int_equal(w->moves, moves);
    for (unsigned i = 0; i < 60; i++) { /* long enough */
        start(w, 2, 1);
        run(w, 5 * S);
        leave(w, 2);
        run(w, S);
    }
    /* The instance leaves and returns, for half a minute each. */
    assert_in_range(w->moves - moves, 1, 2 * (SHARDS / 3 + 1) * (360 / 30 + 4));
    free_world(w);
}

static bool are_all_owned(const world_t *w)
{
    uint32_t owned = 0;
    for (uint32_t i = 0; i < SHARDS; i++) {
        owned += w->owners[i].is_there;
    }
    return owned == SHARDS;
}

TEST(a_dead_ones_shards_have_an_owner_soon_after_its_lease)
{
    world_t *w = new_world(1);
    for (size_t i = 0; i < 4; i++) {
        start(w, i, 1);
    }
    run(w, 10 * S);
    stop(w, 2);
    run(w, (TTL_S + 1) * S);
    assert_true(are_all_owned(w));
    check_balance(w);
    free_world(w);
}

TEST(a_program_has_time_to_stop_before_its_lease_may_have_ended)
{
    world_t *w = new_world(1);
    start(w, 0, 1);
    run(w, 10 * S);
    check_balance(w);
    w->is_away = true;
    while (working(w, 0) > 0) {
        run(w, STEP_US);
    }
    uint64_t ends_us = w->expires_us[client_shards_lease(w->processes[0].shards)->id];
    assert_true(ends_us >= w->now_us + TTL_S * S / 6);
    assert_true(ends_us <= w->now_us + TTL_S * S / 4);
    w->is_away = false;
    run(w, 2 * S); /* the lease has not expired after all */
    check_balance(w);
    assert_int_equal(w->moves, SHARDS);
    free_world(w);
}

TEST(tokens_are_void_after_a_change_of_history)
{
    world_t *w = new_world(1);
    start(w, 0, 1);
    run(w, 10 * S);
    client_shards_t *shards = w->processes[0].shards;
    int64_t token = client_shards_token(shards, 0, w->now_us);
    assert_false(client_shards_is_token_void(shards, 0, token + 1));
    end_lease(w, client_shards_lease(shards)->id);
    client_lease_abandon(client_shards_lease(shards));
    client_shards_history_changed(shards);
    client_shards_step(shards, w->now_us);
    assert_true(client_shards_is_token_void(shards, 0, token));
    run(w, 10 * S);
    assert_int_equal(working(w, 0), SHARDS);
    assert_false(client_shards_is_token_void(shards, 0, client_shards_token(shards, 0, w->now_us)));
    free_world(w);
}

TEST(of_two_with_one_name_the_later_one_takes_part)
{
    world_t *w = new_world(1);
    start(w, 0, 1);
    start(w, 1, 1);
    run(w, 10 * S);
    start_as(w, 2, 0, 1);
    run(w, 10 * S);
    assert_int_equal(working(w, 0), 0);
    assert_int_equal(working(w, 1) + working(w, 2), SHARDS);
    assert_in_range(working(w, 2), SHARDS / 2, SHARDS / 2 + 1);
    leave(w, 2);
    run(w, 60 * S); /* the other one has waited for that */
    assert_in_range(working(w, 0), SHARDS / 2, SHARDS / 2 + 1);
    free_world(w);
}

TEST(what_is_free_does_not_wait_for_one_that_is_stopped)
{
    world_t *w = new_world(1);
    w->ttl_s = LONG_TTL_S;
    for (size_t i = 0; i < 4; i++) {
        start(w, i, 1);
    }
    run(w, 10 * S);
    w->processes[1].stopped_until_us = w->now_us + 50 * S; /* its lease lives on */
    leave(w, 2);
    run(w, 1 * S);
    assert_false(are_all_owned(w));
    run(w, 9 * S);
    assert_true(are_all_owned(w));
    run(w, 80 * S); /* it resumes and gets its share */
    check_balance(w);
    free_world(w);
}

TEST(shares_follow_weights_and_rounding_favours_holders)
{
    client_spread_t items[] = {{.weight = 1, .held = 2},
                               {.weight = 1, .held = 4},
                               {.weight = 1, .held = 3},
                               {.weight = 0, .held = 1}};
    client_spread(items, 4, 10);
    assert_int_equal(items[0].share, 3);
    assert_int_equal(items[1].share, 4);
    assert_int_equal(items[2].share, 3);
    assert_int_equal(items[3].share, 0);
    client_spread_t uneven[] = {{.weight = 1000000}, {.weight = 1}};
    client_spread(uneven, 2, 10000);
    assert_int_equal(uneven[0].share + uneven[1].share, 10000);
    assert_true(uneven[1].share <= 1);
    client_spread_t none[] = {{.weight = 0, .held = 5}};
    client_spread(none, 1, 5);
    assert_int_equal(none[0].share, 0);
}
