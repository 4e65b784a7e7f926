#include "cli/commands/transfer/import_read.h"

#include <stdlib.h>

#include "base/text/go_quote.h"
#include "cli/kv_requests.h"
#include "messages/errors.h"

enum { BATCH_RANGES = 128 }; /* the default of --max-txn-ops */

typedef struct {
    cli_t *cli;
    const import_read_t *read;
    int64_t *revision_p;
    size_t at, count; /* the current batch */
} batches_t;

/* Returns the same as cli_call. */
static int send_batch(const batches_t *self, ProtobufCMessage **answer_p, char **error_p)
{
    Etcdserverpb__RangeRequest ranges[BATCH_RANGES];
    Etcdserverpb__RequestOp ops[BATCH_RANGES];
    Etcdserverpb__RequestOp *list[BATCH_RANGES];
    const size_t count = self->count;
    for (size_t i = 0; i < count; i++) {
        etcdserverpb__range_request__init(&ranges[i]);
        self->read->describe(self->read->arg, self->at + i, &ranges[i]);
        ranges[i].revision = *self->revision_p;
        ops[i] = kv_range_op(&ranges[i]);
        list[i] = &ops[i];
    }
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    txn.success = list;
    txn.n_success = count;
    int rc = cli_call(self->cli, self->cli->client, "/etcdserverpb.KV/Txn", &txn.base,
                      &etcdserverpb__txn_response__descriptor, cli_command_timeout_ms(self->cli),
                      RETRY_REPEATABLE, answer_p, error_p);
    for (size_t i = 0; i < count; i++) {
        free(ranges[i].key.data);
        free(ranges[i].range_end.data);
    }
    return rc;
}

static int take_batch(const batches_t *self, const Etcdserverpb__TxnResponse *txn)
{
    if (*self->revision_p == 0 && txn->header) {
        *self->revision_p = txn->header->revision;
    }
    int code = EXIT_DONE;
    for (size_t i = 0; i < self->count && code == EXIT_DONE; i++) {
        const Etcdserverpb__ResponseOp *op = i < txn->n_responses ? txn->responses[i] : NULL;
        code = op && op->response_case == ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE
                   ? self->read->take(self->read->arg, self->at + i, op->response_range)
                   : cli_fail(self->cli, EXIT_ERROR, "the member's response is incomplete");
    }
    return code;
}

static void name_denied_range(const batches_t *self)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    self->read->describe(self->read->arg, self->at, &range);
    char *quoted = go_quoted(range.key.data, range.key.len);
    (void)fprintf(self->cli->err, "Warning: this user may not read %s%s\n", quoted,
                  range.range_end.len ? " and the later items of its list" : "");
    free(quoted);
    free(range.key.data);
    free(range.range_end.data);
}

/* Halving the batch adapts to the member's limits, and finds a forbidden key. */
int import_read(cli_t *cli, const import_read_t *read, int64_t *revision_p)
{
    batches_t self = {.cli = cli, .read = read};
    self.revision_p = revision_p;
    int code = EXIT_DONE;
    for (size_t batch = BATCH_RANGES; self.at < read->count && code == EXIT_DONE;) {
        self.count = read->count - self.at < batch ? read->count - self.at : batch;
        ProtobufCMessage *answer = NULL;
        char *error = NULL;
        int rc = send_batch(&self, &answer, &error);
        bool is_denied = error && strcmp(error, api_error_text(API_PERMISSION_DENIED)) == 0;
        if (!error) {
            code = take_batch(&self, (const void *)answer);
            protobuf_c_message_free_unpacked(answer, NULL);
            self.at += self.count;
        } else if (self.count > 1 &&
                   (is_denied || strcmp(error, api_error_text(API_TOO_MANY_OPS)) == 0 ||
                    rc == GRPC_RESOURCE_EXHAUSTED)) {
            batch = self.count / 2;
        } else if (is_denied && read->is_optional && read->is_optional(read->arg, self.at)) {
            self.at++;
        } else {
            if (is_denied) {
                name_denied_range(&self);
            }
            return cli_report(cli, EXIT_ERROR, error);
        }
        free(error);
    }
    return code;
}
