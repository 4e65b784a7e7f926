/* Programs that follow the keys k0 to k7. Rules:
 *
 *   cache       A cache equals the store at its revision, which never goes back.
 *   watch       A watch delivers every change once and in order, or is canceled with a reason.
 *   subscriber  A subscriber gets the current keys, and then every change once and in order, or the keys again. */
#include <inttypes.h>
#include <stdio.h>

#include "client/native/calls/client_request.h"
#include "tests/sim/sim_programs.h"

enum { RECONNECT_US = 100000, SILENCE_US = 10 * US_PER_S };

static uint64_t value_at(const program_t *program, uint8_t key, int64_t revision)
{
    const change_t *change = reference_at(program->sim->reference, key, revision);
    return change ? change->value : 0;
}

/* ---- a cache ---- */

static void turn_cache(program_t *program)
{
    reader_t *reader = &program->reader;
    client_cache_t *cache = client_feed_cache(reader->feed);
    client_cache_changes_t changes = {0};
    while (client_cache_advance(cache, programs_now_us(program->sim), &changes)) {
        bool is_right = changes.revision >= reader->cached && client_cache_has_reached(cache, changes.revision);
        reader->cached = changes.revision;
        for (uint8_t key = 0; key < (uint8_t)SIM_KEYS; key++) {
            const char name[] = {'k', (char)('0' + key)};
            const keymap_item_t *item = keymap_get(client_cache_map(cache), slice(name, sizeof name));
            uint64_t value = item ? sim_value_number(slice_of(client_kv_of(item).value)) : 0;
            is_right &= value == value_at(program, key, reader->cached);
        }
        if (!is_right) {
            programs_fail(program->all, "cache", "the cache of p%u is wrong at %" PRId64, program->index,
                          reader->cached);
        }
        program->sim->counts[COUNT_CACHE_REVISIONS]++;
        client_cache_changes_clear(&changes);
    }
    client_cache_changes_deinit(&changes);
}

/* ---- a watch ---- */

static const change_t *next_watched(program_t *program)
{
    size_t count = 0;
    const change_t *changes = reference_changes(program->sim->reference, &count);
    size_t *at = &program->reader.watched;
    while (*at < count && changes[*at].key >= SIM_KEYS) {
        ++*at;
    }
    return *at < count ? &changes[*at] : NULL;
}

static void take_changes(program_t *program)
{
    quoral_change_t got;
    while (client_watch_take(program->reader.watch, &got)) {
        const change_t *change = next_watched(program);
        if (!change || change->revision != got.kv.mod_revision || change->is_delete != got.deleted ||
            change->key != sim_key_number(slice_of(got.kv.key)) ||
            change->value != sim_value_number(slice_of(got.kv.value))) {
            programs_fail(program->all, "watch", "p%u gets a change of revision %" PRId64 " instead of %" PRId64,
                          program->index, got.kv.mod_revision, change ? change->revision : 0);
        }
        program->reader.watched++;
        program->sim->counts[COUNT_WATCHED_CHANGES]++;
    }
}

static uint64_t turn_watch(program_t *program)
{
    reader_t *reader = &program->reader;
    const reference_t *reference = program->sim->reference;
    uint64_t now_us = programs_now_us(program->sim);
    if (!reader->watch && now_us < reader->watch_us) {
        return reader->watch_us;
    }
    if (!reader->watch) {
        int64_t first = reference_revision(reference) + 1;
        reader->watched = reference_find(reference, first);
        reader->watch = client_watch_new(
            &(client_watch_cfg_t){.key = slice_str("k"), .prefix = true, .revision = first, .bytes_max = 1024},
            program->session);
    }
    take_changes(program);
    client_watch_step(reader->watch, now_us);
    grpc_code_t code = client_watch_code(reader->watch);
    if (code == GRPC_OK) {
        return client_watch_deadline(reader->watch);
    }
    sim_trace(program->sim, "p%u: the watch ends with %d %s", program->index, code, client_watch_text(reader->watch));
    bool is_compacted = code == GRPC_OUT_OF_RANGE && reference_compacted(reference) > 0;
    if (!is_compacted && program->all->security == SECURITY_NONE) {
        programs_fail(program->all, "watch", "the watch of p%u ends: %s", program->index,
                      client_watch_text(reader->watch));
    }
    client_watch_destroy(&reader->watch, now_us);
    return reader->watch_us = now_us + US_PER_S;
}

/* ---- a subscriber, as in docs/reference/protocol.md, "State and changes" ---- */

enum { FRAME_KIND = 1, FRAME_REVISION, FRAME_LINK, FRAME_CHANGES, FRAMES_PER_CHANGE = 3 };

static bool passes_filter(subscription_t *self, slice_t link, bool is_state)
{
    slice_t at = slice_str(self->cursor);
    slice_t low = slice_take_until(&link, ' ');
    slice_t high = slice_take_until(&link, ' ');
    bool is_next = slice_compare(low, at) <= 0 && slice_compare(at, high) <= 0;
    if (!is_next && !(is_state && slice_equal(at, slice_str("0")))) {
        return false;
    }
    (void)snprintf(self->cursor, sizeof self->cursor, "%.*s", (int)link.len, (const char *)link.data);
    return true;
}

static void check_subscriber(program_t *program, int64_t revision)
{
    subscription_t *self = &program->subscription;
    bool is_right = revision >= self->revision;
    is_right &= self->is_in_state || reference_changed(program->sim->reference, revision - 1) <= self->revision;
    for (uint8_t key = 0; key < (uint8_t)SIM_KEYS; key++) {
        is_right &= self->values[key] == value_at(program, key, revision);
    }
    if (!is_right) {
        programs_fail(program->all, "subscriber", "p%u is wrong at %" PRId64 ", which follows %" PRId64,
                      program->index, revision, self->revision);
    }
    self->revision = revision;
    self->is_in_state = false;
    program->sim->counts[COUNT_FEED_REVISIONS]++;
}

static void on_feed(connection_t *connection, const slice_t *frames, size_t count)
{
    program_t *program = connection->owner;
    subscription_t *self = &program->subscription;
    bool is_state = slice_equal(frames[FRAME_KIND], slice_str("state"));
    if (count >= FRAME_CHANGES) {
        sim_trace(program->sim, "p%u at %s: m%u sends %s %.*s", program->index, self->cursor, connection->slot,
                  is_state ? "a state" : "changes", (int)frames[FRAME_LINK].len, (const char *)frames[FRAME_LINK].data);
    }
    if (count < FRAME_CHANGES || !passes_filter(self, frames[FRAME_LINK], is_state)) {
        return;
    }
    if (is_state) {
        memset(self->values, 0, sizeof self->values);
        self->is_in_state = true;
    }
    self->accepted_us = programs_now_us(program->sim);
    for (const slice_t *change = frames + FRAME_CHANGES; change < frames + count; change += FRAMES_PER_CHANGE) {
        self->values[sim_key_number(change[1])] = sim_value_number(change[2]);
    }
    int64_t revision = 0;
    for (size_t i = 0; i < frames[FRAME_REVISION].len; i++) {
        revision = revision * 10 + frames[FRAME_REVISION].data[i] - '0';
    }
    if (revision) {
        check_subscriber(program, revision);
    }
}

static void on_feed_broken(connection_t *connection)
{
    program_t *program = connection->owner;
    subscription_t *self = &program->subscription;
    for (size_t i = 0; i < program->endpoint_count; i++) {
        if (self->connections[i] == connection) {
            connection_close(&self->connections[i]);
            self->dial_us[i] = programs_now_us(program->sim) + RECONNECT_US;
            program_wake(program, self->dial_us[i]);
        }
    }
}

static void close_subscription(program_t *program)
{
    for (size_t i = 0; i < program->endpoint_count; i++) {
        connection_close(&program->subscription.connections[i]);
    }
}

static uint64_t turn_subscription(program_t *program)
{
    static const connection_ops_t ops = {.message = on_feed, .broken = on_feed_broken};
    subscription_t *self = &program->subscription;
    uint64_t now_us = programs_now_us(program->sim);
    if (now_us >= self->accepted_us + SILENCE_US) {
        close_subscription(program);
        *self = (subscription_t){.cursor = "0", .accepted_us = now_us, .revision = self->revision};
    }
    uint64_t due_us = self->accepted_us + SILENCE_US;
    for (size_t i = 0; i < program->endpoint_count; i++) {
        if (!self->connections[i] && now_us >= self->dial_us[i]) {
            char url[32];
            (void)snprintf(url, sizeof url, "tcp://m%u:%d", sockets_slot_of(slice_str(program->endpoints[i])),
                           PUBLISH_PORT);
            self->connections[i] = sockets_dial(program->sim->sockets, url, users_key(program), &ops, program);
            connection_subscribe(self->connections[i], slice_str("Wk*"), true);
        }
        due_us = self->connections[i] ? due_us : earlier(due_us, self->dial_us[i]);
    }
    return due_us;
}

/* ---- all three ---- */

void readers_start(program_t *program)
{
    if (program->habits.caches) {
        client_feed_t *feed = program->reader.feed = client_feed_new(
            &(client_cache_cfg_t){.key = slice_str("k"), .prefix = true, .queue_max = 16, .queue_bytes_max = 1 << 20});
        client_feeds_add(&program->feeds, &feed, program->session, programs_now_us(program->sim));
    }
}

uint64_t readers_turn(program_t *program)
{
    if (program->habits.caches) {
        turn_cache(program);
    }
    uint64_t due_us = program->habits.watches ? turn_watch(program) : DEADLINE_NONE;
    return earlier(due_us, program->habits.subscribes ? turn_subscription(program) : DEADLINE_NONE);
}

void readers_stop(program_t *program)
{
    uint64_t now_us = programs_now_us(program->sim);
    close_subscription(program);
    if (program->reader.watch) {
        client_watch_destroy(&program->reader.watch, now_us);
    }
    if (program->reader.feed) {
        client_feeds_remove(&program->feeds, &program->reader.feed, program->session, now_us);
    }
}

const char *readers_find_lagging(program_t *program, int64_t revision)
{
    const habits_t *habits = &program->habits;
    const change_t *missing = program->reader.watch ? next_watched(program) : NULL;
    int64_t changed = reference_changed(program->sim->reference, revision);
    if (habits->caches && program->reader.cached < changed) {
        return "cache";
    }
    if (habits->watches && (!program->reader.watch || (missing && missing->revision <= revision))) {
        return "watch";
    }
    /* A SUB socket learns no endpoints. */
    bool can_subscribe = habits->subscribes && !habits->has_one_endpoint;
    return can_subscribe && program->subscription.revision < changed ? "subscription" : NULL;
}
