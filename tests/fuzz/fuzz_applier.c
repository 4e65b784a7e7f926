/* Any bytes as log entries. The applier applies an entry completely, or stops with an error. Its events stay in order,
 * and the store can be opened again.
 *
 * The first byte selects the feature level. Each entry then has a byte for its length, a byte that selects the
 * operation (or a raw payload), and the request. */
#include <assert.h>
#include <stdint.h>
#include <stdlib.h>

#include "actors/applier/applier.h"
#include "actors/runtime/wiring.h"
#include "base/buf.h"
#include "base/xalloc.h"
#include "messages/raft_log/operations.h"
#include "messages/version.h"
#include "store/mvcc/meta/live_move.h"
#include "store/mvcc/read/mvcc_response.h"
#include "store/mvcc/write/mvcc_write.h"
#include "tests/support/mvcc_whole.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

enum { ORIGIN = 7 };

static void close_store(void *object)
{
    kv_t *kv = object;
    kv_close(&kv);
}

/* The corpus depends on the order of these operations. */
static void wrap(buf_t *out, uint8_t selector, slice_t request)
{
    static const uint32_t ops[] = {4,    5,    6,    7,    8,     9,     10,   11,   1300,
                                   1301, 1000, 1011, 1012, 1100,  1101,  1103, 1104, 1105,
                                   1200, 1201, 1203, 1204, 19000, 19002, 19003, 19007};
    enum { OPS = sizeof ops / sizeof *ops };
    if (selector % 32 >= OPS) {
        buf_append(out, request.data, request.len);
        return;
    }
    buf_field_u64(out, OP_ID, ORIGIN);
    buf_field_bytes(out, ops[selector % 32], request);
}

static void add_entry(entries_t *entries, entry_type_t type, buf_t *payload)
{
    entry_t entry = {
        .index = entries->count + 1, .term = 1, .type = type, .payload = buf_bytes(payload)};
    entries_append(entries, &entry);
    bytes_unref(&entry.payload);
    buf_deinit(payload);
}

static void add_level(entries_t *entries, uint64_t level)
{
    buf_t request = {0};
    buf_t payload = {0};
    buf_field_u64(&request, 1, level);
    buf_field_bytes(&payload, OP_FEATURE_LEVEL_SET, buf_slice(&request));
    add_entry(entries, ENTRY_NORMAL, &payload);
    buf_deinit(&request);
}

static msg_t *entries_of(const uint8_t *data, size_t len)
{
    msg_t *msg = msg_new(MSG_COMMITTED);
    uint64_t level = len ? data[0] % (FEATURE_LEVEL + 1) : 0;
    if (level) {
        add_level(&msg->u.committed.entries, level);
    }
    for (size_t at = 1; at + 2 <= len;) {
        size_t size = data[at] < len - at - 2 ? data[at] : len - at - 2;
        uint8_t selector = data[at + 1];
        buf_t payload = {0};
        wrap(&payload, selector, slice(data + at + 2, size));
        add_entry(&msg->u.committed.entries, selector == 0xff ? ENTRY_CONFIGURATION : ENTRY_NORMAL,
                  &payload);
        at += 2 + size;
    }
    return msg;
}

static int check_lease(void *context, const mvcc_lease_t *lease)
{
    const mvcc_head_t *head = context;
    assert(lease->remaining_s >= 0 && lease->granted_index <= head->applied_index);
    assert(lease->granted_index == 0 || head->level >= LEVEL_CHECKPOINTS);
    return 0;
}

static void produce(mvcc_response_t *response)
{
    buf_t out = {0};
    int rc = MVCC_MORE_WORK;
    while (rc == MVCC_MORE_WORK) {
        rc = mvcc_response_prepare(response, 20, &(mvcc_budget_t){.keys = 2, .bytes = 16});
    }
    assert(rc == 0);
    do {
        rc = mvcc_response_emit(response, &(mvcc_budget_t){.keys = 2, .bytes = 16}, &out);
    } while (rc == MVCC_MORE_WORK);
    assert(rc == 0 && out.len == mvcc_response_size(response));
    buf_deinit(&out);
}

static void drain(outbox_t *out)
{
    actor_id_t to;
    msg_t *msg = NULL;
    int64_t revision = 0;
    while ((msg = outbox_take(out, &to))) {
        for (size_t i = 0; msg->kind == MSG_EVENTS && i < msg->u.events.count; i++) {
            assert(msg->u.events.items[i].revision >= revision);
            revision = msg->u.events.items[i].revision;
        }
        for (size_t i = 0; msg->kind == MSG_RESULT && i < msg->u.result.count; i++) {
            if (msg->u.result.items[i].deferred) {
                produce(shared_object(msg->u.result.items[i].deferred));
            }
        }
        if (msg->cost) {
            outbox_credit(out, to, &(msg_credit_t){.messages = 1, .bytes = msg->cost});
        }
        msg_free(&msg);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    char *error = NULL;
    metrics_t *metrics = xcalloc(1, sizeof *metrics);
    shared_t *store = shared_new(kv_memory_new(), close_store);
    applier_cfg_t cfg = {
        .store = store, .origins = {ORIGIN}, .flush_entries = 5, .compaction_rows = 3,
        .inline_budget = {.keys = 2, .bytes = 16}};
    void *applier = applier_new(&cfg, metrics, &error);
    assert(applier);
    outbox_t *out = wiring_outbox(ACTOR_APPLIER);
    applier_ops.step(applier, &(step_in_t){.now_us = 1}, out);
    drain(out);
    msg_t *msg = entries_of(data, len);
    uint64_t count = msg->u.committed.entries.count;
    applier_ops.step(applier, &(step_in_t){.now_us = 1, .msg = msg}, out);
    msg_free(&msg);
    uint64_t now = 1;
    do { /* entries are applied only in a step without a message */
        applier_ops.step(applier, &(step_in_t){.now_us = now++}, out);
        drain(out);
    } while (applier_ops.deadline(applier) <= now);
    assert(outbox_fatal_text(out) || applier_applied_index(applier) == count);
    applier_ops.destroy(&applier);
    outbox_destroy(&out);
    mvcc_t *again = NULL;
    int rc = mvcc_new(&again, shared_object(store), &error);
    assert(rc == 0);
    mvcc_head_t head = *mvcc_current(again);
    rc = mvcc_leases(mvcc_reader(again), 0, check_lease, &head);
    assert(rc == 0);
    live_move_t move;
    rc = live_move_read(mvcc_reader(again), &move);
    assert(rc == 0 && head.compacted <= head.revision);
    assert(!live_move_is_copying(&move) || move.position.revision == head.revision);
    uint32_t hash = 0;
    rc = mvcc_hash(mvcc_reader(again), &head, 0, &hash);
    assert(rc == 0);
    mvcc_destroy(&again);
    shared_unref(&store);
    free(metrics);
    return 0;
}
