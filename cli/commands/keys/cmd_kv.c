/* get, put, del, compaction. */
#include <stdlib.h>
#include <string.h>

#include "base/text/go_quote.h"
#include "base/text/go_value.h"
#include "base/xalloc.h"
#include "cli/applied.h"
#include "cli/commands/commands.h"
#include "cli/commands/keys/ignored_input.h"
#include "cli/commands/keys/put_ttl.h"
#include "cli/kv_requests.h"
#include "cli/streams.h"

/* ---- get ---- */

/* What a stream of chunks has given so far. */
typedef struct range_stream {
    const Etcdserverpb__RangeRequest *request;
    Etcdserverpb__RangeResponse *sum;
    bool malformed;
} range_stream_t;

/* Adds a chunk the way protobuf merges messages: lists grow, other fields are taken when set. */
static void merge_chunk(Etcdserverpb__RangeResponse *sum, Etcdserverpb__RangeResponse *chunk)
{
    if (chunk->n_kvs > 0) {
        size_t n = sum->n_kvs + chunk->n_kvs;
        sum->kvs = xrealloc(sum->kvs, n * sizeof(*sum->kvs));
        memcpy(sum->kvs + sum->n_kvs, chunk->kvs, chunk->n_kvs * sizeof(*sum->kvs));
        sum->n_kvs = n;
        chunk->n_kvs = 0; /* the items have moved; the list itself is freed with the chunk */
        free(chunk->kvs);
        chunk->kvs = NULL;
    }
    if (chunk->header != NULL && sum->header == NULL) {
        sum->header = chunk->header;
        chunk->header = NULL;
    }
    sum->more |= chunk->more;
    sum->count = chunk->count != 0 ? chunk->count : sum->count;
}

static bool on_chunk(void *arg, const uint8_t *message, size_t size)
{
    range_stream_t *stream = arg;
    Etcdserverpb__RangeStreamResponse *chunk =
        etcdserverpb__range_stream_response__unpack(NULL, size, message);
    if (chunk == NULL) {
        stream->malformed = true;
        return true;
    }
    if (chunk->range_response != NULL) {
        merge_chunk(stream->sum, chunk->range_response);
    }
    etcdserverpb__range_stream_response__free_unpacked(chunk, NULL);
    return true;
}

static int run_range_stream(void *arg, grpc_client_t *client, int64_t timeout_ms,
                            grpc_status_t *status)
{
    range_stream_t *stream = arg;
    *stream = (range_stream_t){.request = stream->request, .sum = xmalloc(sizeof *stream->sum)};
    etcdserverpb__range_response__init(stream->sum);
    int rc = streams_read(client, "/etcdserverpb.KV/RangeStream", &stream->request->base,
                          timeout_ms, on_chunk, stream, status);
    if (rc == 0 && !stream->malformed) {
        return 0;
    }
    if (rc == 0) {
        grpc_status_set(status, GRPC_INTERNAL, "grpc: failed to unmarshal the received message");
    }
    etcdserverpb__range_response__free_unpacked(stream->sum, NULL);
    stream->sum = NULL;
    return 1;
}

static int call_range(cli_t *cli, const Etcdserverpb__RangeRequest *request,
                      Etcdserverpb__RangeResponse **answer_p, char **error_p)
{
    if (flags_bool(&cli->flags, "stream")) {
        range_stream_t stream = {.request = request};
        cli_call_t call = {run_range_stream, &stream, cli_command_timeout_ms(cli),
                           request->serializable ? RETRY_LEADERLESS : RETRY_REPEATABLE};
        int rc = cli_repeat(cli, cli->client, &call, error_p);
        *answer_p = stream.sum;
        return rc;
    }
    ProtobufCMessage *answer = NULL;
    int rc =
        cli_call(cli, cli->client, "/etcdserverpb.KV/Range", &request->base,
                 &etcdserverpb__range_response__descriptor, cli_command_timeout_ms(cli),
                 request->serializable ? RETRY_LEADERLESS : RETRY_REPEATABLE, &answer, error_p);
    *answer_p = (Etcdserverpb__RangeResponse *)answer;
    return rc;
}

static int print_range(cli_t *cli, const Etcdserverpb__RangeResponse *answer)
{
    if (flags_bool(&cli->flags, "count-only") && cli->printer.ops != &printer_fields) {
        return cli_fail(cli, EXIT_BAD_ARGS, "--count-only is only for `--write-out=fields`");
    }
    if (flags_bool(&cli->flags, "print-value-only")) {
        if (cli->printer.ops != &printer_simple) {
            return cli_fail(cli, EXIT_BAD_ARGS,
                            "print-value-only is only for `--write-out=simple`");
        }
        cli->printer.value_only = true;
    }
    return PRINT(&cli->printer, range, answer);
}

static int run_get(cli_t *cli, const strings_t *args)
{
    Etcdserverpb__RangeRequest *request = NULL;
    Etcdserverpb__RangeResponse *answer = NULL;
    char *error = NULL;
    int code = kv_range_request(cli, &cli->flags, args, &request);
    if (code != 0) {
        return code;
    }
    code = cli_connect(cli);
    if (code == 0 && call_range(cli, request, &answer, &error) != 0) {
        code = cli_report(cli, EXIT_ERROR, error);
    } else if (code == 0) {
        code = print_range(cli, answer);
        etcdserverpb__range_response__free_unpacked(answer, NULL);
    }
    etcdserverpb__range_request__free_unpacked(request, NULL);
    return code;
}

const command_t command_get = {
    .name = "get",
    .arguments = "[options] <key> [range_end]",
    .summary = "Reads a key or a range of keys",
    .text = "Reads a key and prints the key and its value. With range_end, it reads all keys from "
            "<key>\n"
            "up to, but not including, range_end. It prints nothing if no key matches.\n\n"
            "Every write creates a new revision of the store. Use --rev to read an earlier one, "
            "and -w\n"
            "json to see revision numbers.\n\n"
            "  get greeting\n"
            "  get --prefix /app/\n"
            "  get greeting --rev 2",
    .group = GROUP_KV,
    .flags = kv_get_flags,
    .run = run_get,
};

/* ---- put ---- */

/* With --applied-by people want to know that alone. */
static int tell_put(cli_t *cli, const Etcdserverpb__PutRequest *request,
                    const Etcdserverpb__PutResponse *answer, bool is_waited_for)
{
    bool is_told = !is_waited_for || request->prev_kv || cli->printer.ops != &printer_simple;
    int code = is_told ? PRINT(&cli->printer, put, answer) : EXIT_DONE;
    if (code == EXIT_DONE && is_waited_for) {
        applied_t applied = {.cli = cli};
        applied_add(&applied, request->key, (ProtobufCBinaryData){0});
        code = applied_wait(&applied, answer->header->revision);
    }
    return code;
}

static int run_put(cli_t *cli, const strings_t *args)
{
    Etcdserverpb__PutRequest *request = NULL;
    ProtobufCMessage *answer = NULL;
    bool is_waited_for = false;
    int code = kv_put_request(cli, &cli->flags, args, &request);
    if (code != 0) {
        return code;
    }
    put_ttl_t ttl = {0};
    code = ignored_input_check_put(cli, args, NULL);
    code = code ? code : put_ttl_add(&ttl, cli, &cli->flags, request);
    code = code ? code : applied_prepare(cli, &is_waited_for);
    code = code || is_waited_for ? code : cli_connect(cli);
    code = code ? code : put_ttl_grant(&ttl, cli);
    put_ttl_deinit(&ttl);
    code = code ? code
                : cli_ask(cli, "/etcdserverpb.KV/Put", &request->base,
                          &etcdserverpb__put_response__descriptor, RETRY_NEVER, &answer);
    if (code == 0) {
        code = tell_put(cli, request, (const Etcdserverpb__PutResponse *)answer, is_waited_for);
        protobuf_c_message_free_unpacked(answer, NULL);
    }
    etcdserverpb__put_request__free_unpacked(request, NULL);
    return code;
}

const command_t command_put = {
    .name = "put",
    .arguments = "[options] <key> <value>",
    .summary = "Writes a key",
    .text =
        "Sets a key to a value, creating the key if necessary. If you omit the value, it is read\n"
        "from standard input. Put \"--\" before a key or value that begins with '-'.\n\n"
        "  put greeting hello\n"
        "  put session/42 alice --ttl 15m\n"
        "  put config < config.json\n"
        "  put offset -- -5",
    .group = GROUP_KV,
    .flags = kv_put_flags,
    .shared_flags = applied_flags,
    .run = run_put,
};

/* ---- del ---- */

static int tell_del(cli_t *cli, const Etcdserverpb__DeleteRangeRequest *request,
                    const Etcdserverpb__DeleteRangeResponse *answer, bool is_waited_for)
{
    int code = PRINT(&cli->printer, del, answer);
    if (code == EXIT_DONE && is_waited_for) {
        applied_t applied = {.cli = cli};
        applied_add(&applied, request->key, request->range_end);
        code = applied_wait(&applied, answer->header->revision);
    }
    return code;
}

static int run_del(cli_t *cli, const strings_t *args)
{
    Etcdserverpb__DeleteRangeRequest *request = NULL;
    ProtobufCMessage *answer = NULL;
    bool is_waited_for = false;
    int code = kv_del_request(cli, &cli->flags, args, &request);
    if (code != 0) {
        return code;
    }
    code = applied_prepare(cli, &is_waited_for);
    code = code || is_waited_for ? code : cli_connect(cli);
    code = code ? code
                : cli_ask(cli, "/etcdserverpb.KV/DeleteRange", &request->base,
                          &etcdserverpb__delete_range_response__descriptor, RETRY_NEVER, &answer);
    if (code == 0) {
        code = tell_del(cli, request, (const Etcdserverpb__DeleteRangeResponse *)answer,
                        is_waited_for);
        protobuf_c_message_free_unpacked(answer, NULL);
    }
    etcdserverpb__delete_range_request__free_unpacked(request, NULL);
    return code;
}

const command_t command_del = {
    .name = "del",
    .arguments = "[options] <key> [range_end]",
    .summary = "Deletes a key or a range of keys",
    .text =
        "Deletes a key and prints the number of deleted keys. With range_end, it deletes all keys\n"
        "from <key> up to, but not including, range_end. Earlier values stay in the history until\n"
        "it is compacted.\n\n"
        "  del greeting\n"
        "  del --prefix /app/",
    .group = GROUP_KV,
    .flags = kv_del_flags,
    .shared_flags = applied_flags,
    .run = run_del,
};

/* ---- compaction ---- */

static const flag_def_t compaction_flags[] = {
    {"physical", 0, FLAG_BOOL, "false",
     "wait until the old revisions have been removed from the database"},
    {0},
};

static int run_compaction(cli_t *cli, const strings_t *args)
{
    Etcdserverpb__CompactionRequest request = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    if (args->n != 1) {
        return cli_fail(cli, EXIT_BAD_ARGS, "compaction command needs 1 argument");
    }
    const char *reason = go_parse_int(args->items[0], 10, &request.revision);
    if (reason != NULL) {
        char *quoted = go_quoted(args->items[0], strlen(args->items[0]));
        int code = cli_fail(cli, EXIT_ERROR, "strconv.ParseInt: parsing %s: %s", quoted, reason);
        free(quoted);
        return code;
    }
    request.physical = flags_bool(&cli->flags, "physical");
    ProtobufCMessage *answer = NULL;
    int code = cli_connect(cli);
    code = code ? code
                : cli_ask(cli, "/etcdserverpb.KV/Compact", &request.base,
                          &etcdserverpb__compaction_response__descriptor, RETRY_NEVER, &answer);
    if (code != 0) {
        return code;
    }
    protobuf_c_message_free_unpacked(answer, NULL);
    fprintf(cli->out, "compacted revision %lld\n", (long long)request.revision);
    return EXIT_DONE;
}

const command_t command_compaction = {
    .name = "compaction",
    .arguments = "[options] <revision>",
    .summary = "Discards the history before a revision",
    .text =
        "Discards the history before a revision, to free disk space. Every write creates a new\n"
        "revision, and old values are kept until they are compacted. Afterwards you cannot read "
        "or\n"
        "watch from an earlier revision. Current values are not affected.\n\n"
        "To find the current revision, run \"endpoint status -w json\".",
    .group = GROUP_KV,
    .flags = compaction_flags,
    .run = run_compaction,
};
