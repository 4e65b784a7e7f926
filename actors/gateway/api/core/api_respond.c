/* Produces the responses of respond.h.
 *
 *   admission -> prepare -> small: one message
 *                           large: begin_parts, then a part whenever the client's window has space
 *                           large, for a client that takes no parts: bulk memory, then one message
 *
 * A response that waits for its client or for memory is not an active read, and uses no CPU.
 *
 * A view keeps memtables and deleted files alive. A slow response therefore moves to the newest view every few seconds,
 * and reads its revision from there. Only a compaction past that revision makes it stay on an old view, and only then
 * is its time limited. Both times are much shorter while memory is scarce. While it is exhausted, responses move after
 * every turn with reads, for the reason that core/view.h gives. */
#include "actors/gateway/api/core/respond.h"

#include <assert.h>
#include <stdlib.h>

#include "actors/gateway/api/core/core_private.h"
#include "actors/gateway/api/local_calls.h"
#include "base/xalloc.h"

enum {
    /* In parts. */
    KEEP_PARTS = 16,  /* read in a single pass while memory is plentiful */
    WINDOW_PARTS = 8, /* unsent while memory is plentiful; as much as a turn produces */
    SLICE_PARTS = 4,  /* read by one slice of that pass */
    SORT_PARTS = 6,   /* what a sort may hold by the time it first waits for bulk memory */
    STREAM_WINDOW_PARTS = 16,
    BACKLOGGED_DIVISOR =
        64, /* a smaller response takes less memory than the call that would wait */

    TURN_BYTES = 512 << 10, /* copied by all reads together in one turn */
    SLICE_OVERHEAD_KEYS = 16,
    SPARE_STEPS = 8,          /* gateways may all take one at the same time */
    DEFERRED_BYTES = 4 << 10, /* a call with the description of its response, and its snapshot */

    CHECK_US = 100 * 1000,
    MOVE_US = 5 * 1000 * 1000,     /* reading an old revision is slower, so fast responses stay */
    PINNED_US = 300 * 1000 * 1000, /* on a view that it cannot leave */
    PINNED_SCARCE_US = 1000 * 1000,
    BLOCKING_US =
        60 * 1000 * 1000, /* as the oldest holder of bulk memory, while any holder waits */

    MESSAGE_BYTES_MAX = INT32_MAX /* protobuf's limit */
};

static const char too_large_for_protobuf[] =
    "quoral: the response is larger than 2 GiB, the limit of a protobuf message: "
    "use RangeStream, or read in pages with a limit";
static const char too_large_at_once[] =
    "quoral: the response is too large for a client that needs it in one piece: "
    "upgrade the client, or read in pages with a limit";
static const char too_large_to_sort[] =
    "quoral: sorting this range needs more memory than the member has for reads: "
    "set a limit, or read in key order";
static const char pinned_too_long[] = "quoral: the client read the response too slowly, and the "
                                      "member cannot keep its old data any longer";
static const char blocking_too_long[] =
    "quoral: the client read the response too slowly while other reads waited for its memory";

typedef enum { STAGE_NEW, STAGE_PREPARING, STAGE_PREPARED, STAGE_WHOLE, STAGE_PARTS } stage_t;

struct api_response {
    call_t *call;
    LIST_ENTRY(api_response) link;
    mvcc_response_t *fields;
    shared_t *deferred; /* owns `fields` if they come from the applier */
    view_t *view;       /* NULL while they have the applier's snapshot */
    unsigned flags;
    stage_t stage;
    size_t keep_bytes;
    size_t left_bytes;  /* that have not been passed to the sink */
    buf_t out;          /* the next part, or the whole message */
    uint64_t moved_us;  /* when its view was last the newest */
    uint64_t paused_us; /* since when it waits for its client */
    bool is_paused;
    uint64_t started_us; /* by the metrics clock, plus the time spent paused */
};

size_t api_small_response_bytes(const api_t *self, const call_t *call)
{
    const read_memory_t *memory = &self->core->responses.memory;
    bool is_scarce = read_memory_is_backlogged(memory, call) || memory_room(self->cfg.memory) == 0;
    return memory->part_bytes / (is_scarce ? BACKLOGGED_DIVISOR : 1);
}

void api_set_backlogged(api_t *self, uint64_t connection, bool is_backlogged)
{
    read_memory_set_backlogged(&self->core->responses.memory, connection, is_backlogged);
}

size_t api_slice_cost(size_t keys, size_t copied_bytes)
{
    size_t by_size = copied_bytes / (TURN_BYTES / LIMIT_TURN_KEYS);
    return by_size > keys ? by_size : keys;
}

/* ---- the start and the end ---- */

static api_response_t *start(api_t *self, call_t *call, mvcc_response_t *fields, int64_t revision)
{
    responses_t *all = &self->core->responses;
    api_response_t *response = call->response = xmalloc(sizeof *response);
    *response = (api_response_t){.call = call, .fields = fields, .moved_us = self->now_us};
    if (LIST_EMPTY(&all->list)) {
        all->check_us = self->now_us + CHECK_US;
    }
    LIST_INSERT_HEAD(&all->list, response, link);
    header_append(&self->header, &response->out, revision, self->role.term);
    api_read_activate(self, call);
    return response;
}

void api_respond(api_t *self, call_t *call, mvcc_response_t **fields_p, view_t *view,
                 unsigned flags)
{
    mvcc_response_bind(*fields_p, view->reader, &view->head);
    api_response_t *response = start(self, call, *fields_p, view->head.revision);
    *fields_p = NULL;
    response->view = view_ref(view);
    response->flags = flags;
    response->started_us = self->clock_us;
}

void api_respond_deferred(api_t *self, call_t *call, result_t *result)
{
    api_end_request(self, call);
    if (result->too_large != API_APPLIED_RESPONSE_TOO_LARGE) {
        call_set_effect(call, EFFECT_NONE); /* the transaction's branch has only read */
    }
    mvcc_response_t *fields = shared_object(result->deferred);
    /* The proposal is gone, but the description stays until the client has read it. */
    api_hold(self, call, API_SHARE_REQUESTS, DEFERRED_BYTES + mvcc_response_literal(fields)->len);
    start(self, call, fields, result->revision)->deferred = result->deferred;
    result->deferred = NULL;
}

void api_drop_response(api_t *self, call_t *call)
{
    responses_t *all = &self->core->responses;
    api_response_t *response = call->response;
    read_memory_release(&all->memory, call);
    if (all->blocker == call) {
        all->blocker = NULL;
    }
    if (!response) {
        return;
    }
    LIST_REMOVE(response, link);
    if (response->deferred) {
        shared_unref(&response->deferred);
    } else {
        mvcc_response_destroy(&response->fields);
    }
    view_unref(&response->view);
    buf_deinit(&response->out);
    free(response);
    call->response = NULL;
}

static void end(api_t *self, call_t *call, grpc_code_t code, const char *text)
{
    const api_response_t *response = call->response;
    if (response->flags & RESPOND_IS_RANGE) {
        self->clock_us = metrics_clock_us(self->metrics, self->now_us);
        metrics_observe_outcome(self->metrics, HISTOGRAM_RANGE, code == GRPC_OK,
                                metrics_elapsed_us(response->started_us, self->clock_us));
    }
    api_finish(self, call, code, text);
}

static void end_for_memory(api_t *self, call_t *call)
{
    metrics_add(self->metrics, METRIC_MEMORY_REFUSALS, 1);
    end(self, call, api_error_code(API_BUSY), api_error_text(API_BUSY));
}

/* ---- slices ---- */

/* LevelDB's iterators copy the next key of each table, even one outside the range. Beside long keys, every response
 * could therefore hold megabytes that its admission has not counted. */
static void close_iterators_if_memory_is_short(const api_t *self, const call_t *call)
{
    if (memory_room(self->cfg.memory) == 0) {
        mvcc_response_close_iterators(call->response->fields);
    }
}

/* Accounts for the memory of a response that continues. It may have to wait, or fail. */
static void account(api_t *self, call_t *call)
{
    read_memory_t *memory = &self->core->responses.memory;
    const api_response_t *response = call->response;
    close_iterators_if_memory_is_short(self, call);
    size_t held = mvcc_response_held_bytes(response->fields);
    if (held > api_whole_bytes_max(&self->cfg)) {
        end(self, call, GRPC_RESOURCE_EXHAUSTED, too_large_to_sort);
        return;
    }
    size_t whole = response->stage == STAGE_WHOLE ? response->left_bytes : 0;
    held += whole;
    bool is_bulk = held > 2 * (response->keep_bytes + memory->part_bytes);
    /* `held` is only an estimate. It misses the long keys in the iterators that a count keeps open, so the measured use
     * has to limit the responses that are already running. That includes those of writes, whose clients then learn that
     * the write was applied (api_finish). */
    bool may_grow = is_bulk || response->stage == STAGE_PREPARING;
    if (may_grow && !whole && !call->local && memory_is_exhausted(self->cfg.memory)) {
        end_for_memory(self, call);
        return;
    }
    size_t expected = response->stage == STAGE_PREPARING ? response->keep_bytes : 0;
    read_memory_hold(memory, call, is_bulk ? 0 : held > expected ? held : expected);
    size_t before = call->shares[API_SHARE_BULK];
    bool may_continue = read_memory_hold_bulk(memory, call, is_bulk ? held : 0,
                                              response->out.len > memory->part_bytes ? 0 : whole);
    /* A sort, or a cursor on long keys, has already taken its memory. It may wait with it only if other calls can take
     * as large a step without reaching the memory of light clients. */
    if (!may_continue && !whole &&
        memory_last_room(self->cfg.memory) < SPARE_STEPS * (held - before)) {
        end_for_memory(self, call);
    }
}

static bool admit(api_t *self, call_t *call, bool waits)
{
    read_memory_t *memory = &self->core->responses.memory;
    size_t parts = mvcc_response_sorts(call->response->fields) ? SORT_PARTS : 1;
    return read_memory_admit(memory, call, parts * memory->part_bytes, waits);
}

/* Returns false if the call has to wait. */
static bool begin_preparing(api_t *self, call_t *call)
{
    const read_memory_t *memory = &self->core->responses.memory;
    api_response_t *response = call->response;
    bool waits = !(response->flags & RESPOND_FEW_KEYS) || memory_room(self->cfg.memory) == 0;
    if (admit(self, call, waits)) {
        response->keep_bytes =
            read_memory_is_plentiful(memory, call) && !mvcc_response_sorts(response->fields)
                ? KEEP_PARTS * memory->part_bytes
                : read_memory_part_bytes(memory, call) / 2;
    } else if (waits) {
        return false;
    }
    response->stage = STAGE_PREPARING;
    return true;
}

/* Decides how the response is sent. Returns false if it cannot be emitted in this slice. */
static bool begin_emitting(api_t *self, call_t *call)
{
    api_response_t *response = call->response;
    size_t len = response->left_bytes = response->out.len + mvcc_response_size(response->fields);
    if (len <= api_small_response_bytes(self, call)) {
        response->stage = STAGE_WHOLE;
        return true;
    }
    if (len > MESSAGE_BYTES_MAX) {
        end(self, call, GRPC_RESOURCE_EXHAUSTED, too_large_for_protobuf);
        return false;
    }
    if (!admit(self, call, true)) {
        close_iterators_if_memory_is_short(self, call);
        return false;
    }
    if (len <= read_memory_part_bytes(&self->core->responses.memory, call)) {
        response->stage = STAGE_WHOLE;
        return true;
    }
    if (api_begin_parts(self, call, len)) {
        response->stage = STAGE_PARTS;
        return true;
    }
    if (len > api_whole_bytes_max(&self->cfg)) {
        end(self, call, GRPC_RESOURCE_EXHAUSTED, too_large_at_once);
        return false;
    }
    response->stage = STAGE_WHOLE;
    account(self, call);
    return false;
}

static int emit_whole(api_t *self, call_t *call, mvcc_budget_t *budget)
{
    api_response_t *response = call->response;
    /* buf_reserve() would round up to a power of two, all of which counts against the budget. */
    enum { SLACK_BYTES = 64 }; /* encoders reserve space for the longest varints */
    if (response->out.capacity < response->left_bytes) {
        response->out.capacity = response->left_bytes + SLACK_BYTES;
        response->out.data = xrealloc(response->out.data, response->out.capacity);
    }
    int rc = mvcc_response_emit(response->fields, budget, &response->out);
    if (rc == 0) {
        assert(response->out.len == response->left_bytes);
        bytes_t *message = buf_take_bytes(&response->out);
        api_send(self, call, &message);
    }
    return rc;
}

/* Parts that are unsent when the call ends are no longer counted, so the last one waits for the others. */
static bool may_send_part(const api_t *self, const call_t *call)
{
    const read_memory_t *memory = &self->core->responses.memory;
    if (call->unsent_bytes < read_memory_part_bytes(memory, call) / 2) {
        return true;
    }
    size_t parts = call->response->left_bytes > memory->part_bytes ? WINDOW_PARTS : 1;
    return call->unsent_bytes < parts * memory->part_bytes &&
           read_memory_is_plentiful(memory, call);
}

static int emit_part(api_t *self, call_t *call, mvcc_budget_t *budget)
{
    const read_memory_t *memory = &self->core->responses.memory;
    api_response_t *response = call->response;
    if (!may_send_part(self, call)) {
        response->is_paused = true;
        response->paused_us = self->now_us;
        call_list_leave(call);
        return MVCC_MORE_WORK;
    }
    size_t capacity = read_memory_is_plentiful(memory, call)
                          ? memory->part_bytes
                          : read_memory_part_bytes(memory, call) / 2;
    size_t bytes = capacity - capacity / 16; /* the budget is not exact */
    mvcc_budget_t part = {.keys = budget->keys, .bytes = bytes};
    buf_reserve(&response->out, capacity);
    int rc = mvcc_response_emit(response->fields, &part, &response->out);
    budget->keys = part.keys;
    budget->bytes -= bytes - part.bytes;
    if (rc >= 0 && response->out.len) {
        assert(response->out.len <= response->left_bytes);
        response->left_bytes -= response->out.len;
        bytes_t *data = buf_take_bytes(&response->out);
        api_send_part(self, call, &data);
    }
    assert(rc != 0 || response->left_bytes == 0);
    return rc;
}

/* The histograms measure the member, so they leave out the time that the client took. */
static void resume(const api_t *self, call_t *call)
{
    api_response_t *response = call->response;
    uint64_t paused_us = metrics_elapsed_us(response->paused_us, self->now_us);
    response->started_us += paused_us;
    call->measured_us += paused_us;
    response->is_paused = false;
}

static void run_slice(api_t *self, call_t *call, mvcc_budget_t *budget)
{
    api_response_t *response = call->response;
    if (response->stage == STAGE_NEW && !begin_preparing(self, call)) {
        return;
    }
    int rc = 0;
    if (response->stage == STAGE_PREPARING) {
        rc = mvcc_response_prepare(response->fields, response->keep_bytes, budget);
        response->stage = rc == 0 ? STAGE_PREPARED : STAGE_PREPARING;
    }
    if (response->stage == STAGE_PREPARED && !begin_emitting(self, call)) {
        return;
    }
    if (rc == 0 && (budget->keys == 0 || budget->bytes < self->core->responses.memory.part_bytes)) {
        rc = MVCC_MORE_WORK;
    } else if (rc == 0) {
        rc = response->stage == STAGE_WHOLE ? emit_whole(self, call, budget)
                                            : emit_part(self, call, budget);
    }
    if (rc < 0) {
        api_broken(self, rc);
    } else if (rc == MVCC_MORE_WORK) {
        account(self, call);
    } else {
        end(self, call, api_error_code((api_error_t)rc), api_error_text((api_error_t)rc));
    }
}

size_t api_response_slice(api_t *self, call_t *call)
{
    const mvcc_budget_t all = {.keys = LIMIT_RANGE_SLICE_KEYS,
                               .bytes = SLICE_PARTS * self->core->responses.memory.part_bytes};
    mvcc_budget_t left = all;
    if (call->response->is_paused) {
        resume(self, call);
    }
    run_slice(self, call, &left);
    return SLICE_OVERHEAD_KEYS + api_slice_cost(all.keys - left.keys, all.bytes - left.bytes);
}

/* ---- server streams ---- */

static size_t stream_window_bytes(const read_memory_t *memory, const call_t *call)
{
    if (call->local && call->local->page_bytes) {
        return call->local->page_bytes / 2;
    }
    return (read_memory_is_plentiful(memory, call) ? STREAM_WINDOW_PARTS : 1) * memory->part_bytes;
}

size_t api_stream_next(api_t *self, call_t *call)
{
    responses_t *all = &self->core->responses;
    api_clear_timeout(self, call);
    if (call->share && call->unsent_bytes > stream_window_bytes(&all->memory, call)) {
        read_memory_yield(&all->memory, call);
        call_list_leave(call);
        call_list_add(&all->paused_streams, PHASE_PAUSED, call);
        return 0;
    }
    /* Any message may end with a value of the largest size. */
    size_t bytes = self->cfg.max_request_bytes;
    if (!read_memory_admit(&all->memory, call, bytes, true)) {
        return 0;
    }
    bool is_reduced =
        bytes > all->memory.part_bytes && !read_memory_is_plentiful(&all->memory, call);
    size_t message_bytes = is_reduced ? all->memory.part_bytes : bytes;
    if (call->local && call->local->page_bytes && call->local->page_bytes < message_bytes) {
        message_bytes = call->local->page_bytes;
    }
    read_memory_reserve(&all->memory, call, call->unsent_bytes + message_bytes + bytes);
    return message_bytes;
}

void api_stream_hold(api_t *self, call_t *call, size_t bytes)
{
    read_memory_hold(&self->core->responses.memory, call, bytes);
}

/* If all the streams that wait for memory kept long keys, none of them would ever get enough to continue. */
void api_stream_wait(api_t *self, call_t *call, size_t key_bytes)
{
    if (call->phase == PHASE_MEMORY && key_bytes > self->core->responses.memory.part_bytes &&
        !call->is_own && memory_room(self->cfg.memory) == 0) {
        api_refuse(self, call);
    }
}

void api_stream_send(api_t *self, call_t *call, bytes_t **message_p)
{
    read_memory_yield(&self->core->responses.memory, call);
    api_send(self, call, message_p);
}

void api_stream_end(api_t *self, call_t *call)
{
    if (call->unsent_bytes <= self->core->responses.memory.part_bytes) {
        api_finish(self, call, GRPC_OK, "");
    } else {
        call_list_leave(call);
        call_list_add(&self->core->responses.ending_streams, PHASE_ENDING, call);
    }
}

/* ---- waking ---- */

void api_response_sent(api_t *self, call_t *call)
{
    responses_t *all = &self->core->responses;
    read_memory_update(&all->memory, call);
    if (call->response) {
        if (call->response->is_paused && call->phase == PHASE_ACTIVE && may_send_part(self, call)) {
            api_read_activate(self, call);
        }
    } else if (call->phase == PHASE_PAUSED &&
               call->unsent_bytes <= stream_window_bytes(&all->memory, call) / 2) {
        call_list_leave(call);
        api_read_soon(self, call, true); /* its revision is fixed, so any later view will do */
    } else if (call->phase == PHASE_ENDING && call->unsent_bytes <= all->memory.part_bytes) {
        /* The protocol is in the middle of writing, so the call must not end now. */
        call_list_leave(call);
        call_list_add(&all->ended_streams, PHASE_ENDED, call);
    }
}

/* ---- slow clients ---- */

static void move_to_newest_view(api_t *self, api_response_t *response)
{
    if (response->view == self->view) {
        response->moved_us = self->now_us;
    } else if (!(response->view && response->view->is_copying) &&
               mvcc_response_move(response->fields, self->view->reader, &self->view->head)) {
        view_unref(&response->view);
        response->view = view_ref(self->view);
        response->moved_us = self->now_us;
    } else if (self->now_us - response->moved_us >=
               (memory_last_room(self->cfg.memory) ? PINNED_US : PINNED_SCARCE_US)) {
        metrics_add(self->metrics, METRIC_MEMORY_REFUSALS, 1);
        end(self, response->call, GRPC_ABORTED, pinned_too_long);
    }
}

/* A slow client may delay its own sorts, but not those of others. One that reads nothing may delay neither, because it
 * could be waiting for the response that it blocks. If the oldest holder itself waits that long, the memory belongs
 * to something that stays. */
static void end_blocker(api_t *self)
{
    responses_t *all = &self->core->responses;
    bool blocks_others = false;
    call_t *call = read_memory_blocker(&all->memory, &blocks_others);
    if (call != all->blocker) {
        all->blocker = call;
        all->blocker_since_us = self->now_us;
    }
    if (call && call->phase == PHASE_BULK_MEMORY &&
        self->now_us >= all->blocker_since_us + BLOCKING_US) {
        end_for_memory(self, call);
    } else if (call && call->response->is_paused &&
               self->now_us >= BLOCKING_US + (blocks_others ? all->blocker_since_us
                                                            : call->response->paused_us)) {
        end(self, call, GRPC_ABORTED, blocking_too_long);
    }
}

/* A move slows a running response down, and makes a count start over. */
static uint64_t view_lifetime_us(const api_t *self, const api_response_t *response)
{
    bool waits = response->call->phase != PHASE_READING;
    if (memory_is_exhausted(self->cfg.memory) &&
        (waits || !mvcc_response_is_counting(response->fields))) {
        return 0;
    }
    return waits && memory_is_low(self->cfg.memory) ? CHECK_US : MOVE_US;
}

static void check_slow_responses(api_t *self)
{
    responses_t *all = &self->core->responses;
    all->check_us = self->now_us + CHECK_US;
    api_response_t *next = NULL;
    for (api_response_t *response = LIST_FIRST(&all->list); response; response = next) {
        next = LIST_NEXT(response, link);
        if (self->now_us < response->moved_us + view_lifetime_us(self, response) ||
            !api_can_read(self)) {
            continue;
        }
        int rc = api_refresh_view(self);
        if (rc < 0) {
            api_broken(self, rc);
            return;
        }
        move_to_newest_view(self, response);
    }
    end_blocker(self);
}

/* These responses get no slice, so account() cannot end them. Each may hold a sort, or copies of a long key. */
static void end_bulk_waiters_if_exhausted(api_t *self)
{
    for (call_t *call = self->core->responses.memory.bulk_waiters.first, *next = NULL;
         call && memory_is_exhausted(self->cfg.memory); call = next) {
        next = call->next;
        if (call->response->stage != STAGE_WHOLE && !call->local) {
            end_for_memory(self, call);
        }
    }
}

void api_run_responses(api_t *self)
{
    responses_t *all = &self->core->responses;
    if (LIST_FIRST(&all->list) && self->now_us >= all->check_us) {
        check_slow_responses(self);
    }
    while (all->ended_streams.first) {
        api_finish(self, all->ended_streams.first, GRPC_OK, "");
    }
    end_bulk_waiters_if_exhausted(self);
    call_list_t woken = {0};
    read_memory_wake(&all->memory, &woken, self->now_us);
    call_t *call = NULL;
    while ((call = call_list_take(&woken))) {
        if (call->response) {
            api_read_activate(self, call);
        } else {
            api_read_soon(self, call, true);
        }
    }
}

uint64_t api_responses_deadline(const api_t *self)
{
    const responses_t *all = &self->core->responses;
    if (all->ended_streams.count) {
        return self->now_us;
    }
    return earlier(read_memory_deadline(&all->memory, self->now_us),
                   LIST_FIRST(&all->list) ? all->check_us : DEADLINE_NONE);
}
