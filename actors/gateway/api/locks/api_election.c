/* The Election RPCs. The leader is the candidate with the oldest key (claim.h), and it proclaims by writing that key's
 * value. */
#include "actors/gateway/api/locks/api_locks.h"
#include "actors/gateway/api/locks/claim.h"
#include "actors/gateway/api/locks/lock_keys.h"
#include "messages/field_numbers.h"

static const char *const not_leader = "election: not leader";

/* ---- Campaign ---- */

static int64_t answer_campaign(buf_t *out, slice_t name, const claim_held_t *held)
{
    buf_t leader = {0};
    if (name.len) {
        buf_field_bytes(&leader, PB_LEADER_KEY_NAME, name);
    }
    buf_field_bytes(&leader, PB_LEADER_KEY_KEY, held->key);
    buf_field_u64(&leader, PB_LEADER_KEY_REV, (uint64_t)held->created);
    buf_field_u64(&leader, PB_LEADER_KEY_LEASE, (uint64_t)held->lease);
    buf_field_bytes(out, PB_CAMPAIGN_RESPONSE_LEADER, buf_slice(&leader));
    buf_deinit(&leader);
    return held->enqueued;
}

void api_on_campaign(api_t *self, call_t *call, request_t *request)
{
    static const claim_kind_t kind = {answer_campaign, not_leader};
    claim_begin(self, call, &kind, request);
}

/* ---- Proclaim and Resign ---- */

/* Both responses consist of a header. */
static void on_written(composite_t *composite, bool must_lead)
{
    if (!composite_has_answer(composite)) {
        return;
    }
    Etcdserverpb__TxnResponse *txn =
        composite_next(composite, &etcdserverpb__txn_response__descriptor);
    if (must_lead && !txn->succeeded) {
        composite_fail(composite, not_leader);
    } else {
        composite_answer(composite, txn->header->revision, slice(NULL, 0));
    }
    etcdserverpb__txn_response__free_unpacked(txn, NULL);
    composite_free(&composite);
}

static void on_proclaimed(api_t *self, composite_t *composite)
{
    (void)self;
    on_written(composite, true);
}

/* Resigning succeeds even if the client was not the leader. */
static void on_resigned(api_t *self, composite_t *composite)
{
    (void)self;
    on_written(composite, false);
}

static composite_t *new_for_leader(api_t *self, call_t *call, const request_t *request)
{
    if (!request->leader.is_given) {
        api_finish(self, call, GRPC_UNKNOWN, "\"leader\" field must be provided");
        return NULL;
    }
    return composite_new(self, call, sizeof(composite_t));
}

void api_on_proclaim(api_t *self, call_t *call, request_t *request)
{
    const leader_request_t *leader = &request->leader;
    composite_t *composite = new_for_leader(self, call, request);
    if (composite) {
        composite->resume = on_proclaimed;
        Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
        put.key = lock_keys_binary(leader->key);
        put.value = lock_keys_binary(leader->value);
        put.lease = leader->lease;
        put.ignore_lease = leader->lease == 0; /* keep the key's current lease */
        lock_keys_put(composite, &put, leader->revision, 0);
    }
}

void api_on_resign(api_t *self, call_t *call, request_t *request)
{
    composite_t *composite = new_for_leader(self, call, request);
    if (composite) {
        composite->resume = on_resigned;
        lock_keys_delete(composite, request->leader.key, request->leader.revision, 0);
    }
}

/* ---- Leader ---- */

static void on_leader(api_t *self, composite_t *composite)
{
    (void)self;
    if (!composite_has_answer(composite)) {
        return;
    }
    Etcdserverpb__RangeResponse *keys =
        composite_next(composite, &etcdserverpb__range_response__descriptor);
    if (keys->n_kvs == 0) {
        composite_fail(composite, "election: no leader");
    } else {
        buf_t out = {0};
        lock_keys_append(&out, PB_LEADER_RESPONSE_KV, keys->kvs[0]);
        composite_answer(composite, keys->header->revision, buf_slice(&out));
        buf_deinit(&out);
    }
    etcdserverpb__range_response__free_unpacked(keys, NULL);
    composite_free(&composite);
}

void api_on_leader(api_t *self, call_t *call, request_t *request)
{
    composite_t *composite = composite_new(self, call, sizeof *composite);
    if (composite) {
        composite->resume = on_leader;
        bytes_t *prefix = lock_keys_prefix(request->lock.name);
        lock_keys_read_first(composite, bytes_slice(prefix), 0);
        bytes_unref(&prefix);
    }
}
