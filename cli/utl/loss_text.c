#include "cli/utl/loss_text.h"

#include <etcd/rpc.pb-c.h>
#include <inttypes.h>

#include "actors/applier/envelope.h"
#include "base/encoding/scan.h"
#include "base/text/go_quote.h"
#include "cli/kv_requests.h"
#include "messages/limits.h"
#include "messages/raft_log/restore_request.h"

void loss_text_loss(buf_t *out, const mvcc_loss_t *loss)
{
    static const char *const subjects[] = {
        [LOSS_VALUE] = "current value of ",
        [LOSS_OLD_VALUE] = "earlier value of ",
        [LOSS_DELETION] = "deletion event of ",
        [LOSS_LEASE] = "lease of ",
    };
    buf_text(out, subjects[loss->kind]);
    buf_go_quoted(out, loss->key);
    buf_printf(out, " (revision %" PRId64 ")", loss->revision);
}

void loss_text_keys(buf_t *out, const mvcc_interval_t *keys)
{
    buf_text(out, keys->range_end.len ? "keys from " : "");
    buf_go_quoted(out, keys->key);
    if (slice_equal(keys->range_end, slice("", 1))) {
        buf_text(out, " on");
    } else if (keys->range_end.len) {
        buf_text(out, " up to ");
        buf_go_quoted(out, keys->range_end);
    }
}

/* ---- entries ---- */

static void add_write(buf_t *out, const char *verb, slice_t key, slice_t range_end)
{
    buf_text(out, verb);
    loss_text_keys(out, &(mvcc_interval_t){.key = key, .range_end = range_end});
}

/* The recursion is bounded by the depth that scan_message has accepted. */
static void add_txn_writes(buf_t *out, const Etcdserverpb__TxnRequest *txn)
{
    for (size_t i = 0; i < txn->n_success + txn->n_failure; i++) {
        const Etcdserverpb__RequestOp *op =
            i < txn->n_success ? txn->success[i] : txn->failure[i - txn->n_success];
        switch (op->request_case) {
        case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT:
            add_write(out, ", put ", kv_slice(op->request_put->key), slice(NULL, 0));
            break;
        case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE:
            add_write(out, ", delete ", kv_slice(op->request_delete_range->key),
                      kv_slice(op->request_delete_range->range_end));
            break;
        case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN:
            add_txn_writes(out, op->request_txn);
            break;
        default: break;
        }
    }
}

static void add_txn(buf_t *out, slice_t request)
{
    static const scan_limits_t limits = {.depth = LIMIT_MESSAGE_DEPTH,
                                         .fields = LIMIT_MESSAGE_FIELDS};
    Etcdserverpb__TxnRequest *txn =
        scan_message(request, &etcdserverpb__txn_request__descriptor, &limits)
            ? NULL
            : etcdserverpb__txn_request__unpack(NULL, request.len, request.data);
    buf_text(out, "transaction");
    if (txn) {
        add_txn_writes(out, txn);
        etcdserverpb__txn_request__free_unpacked(txn, NULL);
    }
}

bool loss_text_entry(buf_t *out, const entry_t *entry)
{
    envelope_t envelope;
    if (entry->type != ENTRY_NORMAL || envelope_decode(bytes_slice(entry->payload), &envelope)) {
        return false;
    }
    size_t before = out->len;
    uint32_t op = envelope.op;
    op_put_t put;
    op_delete_range_t range;
    op_numbers_t numbers;
    restore_request_t restoration;
    if (op == OP_PUT && op_put_decode(envelope.request, &put) == 0) {
        add_write(out, "put ", put.key, slice(NULL, 0));
    } else if (op == OP_DELETE_RANGE && op_delete_range_decode(envelope.request, &range) == 0) {
        add_write(out, "delete ", range.key, range.range_end);
    } else if (op == OP_TXN && envelope.request.len > 0) { /* members propose empty ones */
        add_txn(out, envelope.request);
    } else if (op == OP_LEASE_GRANT && op_numbers_decode(envelope.request, &numbers) == 0) {
        buf_printf(out, "grant lease %016" PRIx64, (uint64_t)numbers.second);
    } else if (op == OP_LEASE_REVOKE && op_numbers_decode(envelope.request, &numbers) == 0) {
        buf_printf(out, "revoke lease %016" PRIx64 " and delete its keys", (uint64_t)numbers.first);
    } else if ((op == OP_RESTORE || op == OP_RESTORE_KEYS) &&
               restore_request_parse(envelope.request, &restoration) == 0) {
        add_write(out, "restore keys under ", restoration.prefix, slice(NULL, 0));
    } else if (op >= OP_AUTH_ENABLE && op <= OP_ROLE_REVOKE_PERMISSION && op != OP_AUTHENTICATE) {
        buf_text(out, "change users, roles or authentication");
    } else if (op == OP_CREDENTIAL_ADD || op == OP_CREDENTIAL_REVOKE) {
        buf_text(out, op == OP_CREDENTIAL_ADD ? "create a credential" : "revoke credentials");
    } else if (op == OP_MIGRATE) {
        buf_text(out, "a step of the migration from etcd");
    }
    return out->len > before;
}
