#include "cli/commands/keys/mirror.h"

#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"

enum { BYTES_MAX = 1 << 20 }; /* per transaction; etcd accepts 1.5 MiB */

struct mirror_op {
    ProtobufCBinaryData key; /* owned */
    ProtobufCBinaryData value;
    bool is_delete;
};

static void forget(mirror_t *self)
{
    for (size_t i = 0; i < self->n; i++) {
        free(self->ops[i].key.data);
    }
    self->n = 0;
    self->bytes = 0;
}

void mirror_deinit(mirror_t *self)
{
    forget(self);
    free(self->ops);
}

/* ---- writing ---- */

/* The transaction is safe to retry, because no other client writes these keys. */
static int commit(mirror_t *self, Etcdserverpb__TxnRequest *txn)
{
    ProtobufCMessage *answer = NULL;
    char *error = NULL;
    int code = EXIT_DONE;
    if (cli_call(self->cli, self->destination, "/etcdserverpb.KV/Txn", &txn->base,
                 &etcdserverpb__txn_response__descriptor, cli_command_timeout_ms(self->cli),
                 RETRY_REPEATABLE, &answer, &error) != 0) {
        code = cli_report(self->cli, EXIT_ERROR, error);
    } else {
        protobuf_c_message_free_unpacked(answer, NULL);
        self->written += (int64_t)self->n;
    }
    return code;
}

typedef struct {
    Etcdserverpb__RequestOp op;
    Etcdserverpb__PutRequest put;
    Etcdserverpb__DeleteRangeRequest delete;
} mirror_request_t;

static void fill_in(mirror_request_t *request, const mirror_op_t *op)
{
    etcdserverpb__request_op__init(&request->op);
    etcdserverpb__put_request__init(&request->put);
    etcdserverpb__delete_range_request__init(&request->delete);
    if (op->is_delete) {
        request->delete.key = op->key;
        request->op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
        request->op.request_delete_range = &request->delete;
    } else {
        request->put.key = op->key;
        request->put.value = op->value;
        request->op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
        request->op.request_put = &request->put;
    }
}

static int flush(mirror_t *self)
{
    if (self->n == 0) {
        return EXIT_DONE;
    }
    mirror_request_t *requests = xcalloc(self->n, sizeof *requests);
    Etcdserverpb__RequestOp **ops = xcalloc(self->n, sizeof(Etcdserverpb__RequestOp *));
    for (size_t i = 0; i < self->n; i++) {
        fill_in(&requests[i], &self->ops[i]);
        ops[i] = &requests[i].op;
    }
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    txn.success = ops;
    txn.n_success = self->n;
    int code = commit(self, &txn);
    free(ops);
    free(requests);
    forget(self);
    return code;
}

/* ---- batching ---- */

static size_t size_of(const Mvccpb__KeyValue *kv)
{
    return kv->key.len + kv->value.len;
}

static bool has_capacity(const mirror_t *self, size_t n, size_t bytes)
{
    return self->n + n <= self->ops_max && self->bytes + bytes <= BYTES_MAX;
}

static int add(mirror_t *self, const Mvccpb__KeyValue *kv, bool is_delete)
{
    int code = self->n && !has_capacity(self, 1, size_of(kv)) ? flush(self) : EXIT_DONE;
    if (code != EXIT_DONE) {
        return code;
    }
    size_t replaced = strlen(self->prefix);
    size_t before = strlen(self->destination_prefix);
    size_t rest = kv->key.len > replaced ? kv->key.len - replaced : 0;
    mirror_op_t op = {.value = kv->value, .is_delete = is_delete};
    op.key = (ProtobufCBinaryData){.len = before + rest, .data = xcalloc(before + rest + 1, 1)};
    memcpy(op.key.data, self->destination_prefix, before);
    if (rest) {
        memcpy(op.key.data + before, kv->key.data + replaced, rest);
    }
    self->ops = xgrow(self->ops, &self->capacity, self->n + 1, sizeof *self->ops);
    self->ops[self->n++] = op;
    self->bytes += size_of(kv);
    return EXIT_DONE;
}

int mirror_keys(mirror_t *self, Mvccpb__KeyValue *const *kvs, size_t n)
{
    int code = EXIT_DONE;
    for (size_t i = 0; i < n && code == EXIT_DONE; i++) {
        code = add(self, kvs[i], false);
    }
    return code != EXIT_DONE ? code : flush(self);
}

/* Returns whether the batch already has this key, apart from the prefix. A transaction may change a key only once. */
static bool has_key(const mirror_t *self, const Mvccpb__KeyValue *kv)
{
    size_t replaced = strlen(self->prefix);
    size_t before = strlen(self->destination_prefix);
    for (size_t i = 0; i < self->n; i++) {
        const ProtobufCBinaryData *key = &self->ops[i].key;
        if (key->len - before == kv->key.len - replaced &&
            memcmp(key->data + before, kv->key.data + replaced, key->len - before) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns whether all changes of one revision can join the pending batch. */
static bool fits_batch(const mirror_t *self, Mvccpb__Event *const *events, size_t n)
{
    size_t bytes = 0;
    for (size_t i = 0; i < n; i++) {
        bytes += size_of(events[i]->kv);
        if (!has_capacity(self, i + 1, bytes) || has_key(self, events[i]->kv)) {
            return false;
        }
    }
    return true;
}

static size_t revision_end(Mvccpb__Event *const *events, size_t begin, size_t n)
{
    size_t end = begin + 1;
    while (end < n && events[end]->kv->mod_revision == events[begin]->kv->mod_revision) {
        end++;
    }
    return end;
}

int mirror_events(mirror_t *self, Mvccpb__Event *const *events, size_t n)
{
    int code = EXIT_DONE;
    for (size_t i = 0, end = 0; i < n && code == EXIT_DONE; i = end) {
        end = revision_end(events, i, n);
        code = fits_batch(self, &events[i], end - i) ? EXIT_DONE : flush(self);
        for (size_t at = i; at < end && code == EXIT_DONE; at++) {
            code = add(self, events[at]->kv, events[at]->type == MVCCPB__EVENT__EVENT_TYPE__DELETE);
        }
    }
    return code != EXIT_DONE ? code : flush(self);
}
