/* check perf, check datascale: write load tests, with etcdctl's workloads, thresholds and output. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/go_quote.h"
#include "cli/commands/commands.h"
#include "cli/hints.h"
#include "cli/kv_requests.h"
#include "cli/commands/performance/load.h"
#include "cli/commands/performance/memory.h"
#include "cli/commands/leases/session.h"
#include "base/time/time_units.h"

enum { CLEAN_MS = 30000, BYTES_PER_MB = 1 << 20 };

/* A check fails above these latencies, or below this fraction of the target rate. */
#define SLOWEST_S   0.5
#define DEVIATION_S 0.1
#define RATE_SHARE  0.9

typedef struct {
    const char *names[2];
    int64_t rate;  /* writes per second, for check perf */
    int64_t count; /* total writes, for check datascale */
    size_t clients;
} model_t;

static const model_t models[] = {
    {{"s", "small"}, 150, 10000, 50},
    {{"m", "medium"}, 1000, 100000, 200},
    {{"l", "large"}, 8000, 1000000, 500},
    {{"xl", "xLarge"}, 15000, 3000000, 1000},
};

static const model_t *find_model(const char *name)
{
    for (size_t i = 0; i < sizeof models / sizeof *models; i++) {
        if (strcmp(name, models[i].names[0]) == 0 || strcmp(name, models[i].names[1]) == 0) {
            return &models[i];
        }
    }
    return NULL;
}

/* ---- setup and cleanup ---- */

/* Requires the prefix to be empty, because the cleanup deletes everything under it. */
static int check_prefix(cli_t *cli, const char *prefix)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = kv_prefix_start(prefix);
    request.range_end = kv_prefix_end(prefix);
    request.limit = 1;
    ProtobufCMessage *answer = NULL;
    int code = cli_ask(cli, "/etcdserverpb.KV/Range", &request.base,
                       &etcdserverpb__range_response__descriptor, RETRY_REPEATABLE, &answer);
    if (code == EXIT_DONE &&
        ((const Etcdserverpb__RangeResponse *)(const void *)answer)->n_kvs > 0) {
        char *quoted = go_quoted(prefix, strlen(prefix));
        code = cli_fail(cli, EXIT_INVALID_INPUT,
                        "prefix %s has keys. Delete with 'quoralctl del --prefix %s' first", quoted,
                        prefix);
        free(quoted);
    }
    protobuf_c_message_free_unpacked(answer, NULL);
    free(request.key.data);
    free(request.range_end.data);
    return code;
}

static int compact(cli_t *cli, int64_t revision)
{
    Etcdserverpb__CompactionRequest request = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    request.revision = revision;
    request.physical = true;
    ProtobufCMessage *answer = NULL;
    char *error = NULL;
    fprintf(cli->out, "Compacting with revision %" PRId64 "\n", revision);
    if (cli_call(cli, cli->client, "/etcdserverpb.KV/Compact", &request.base,
                 &etcdserverpb__compaction_response__descriptor, CLEAN_MS, RETRY_NEVER, &answer,
                 &error) != 0) {
        return cli_report(cli, EXIT_ERROR, error);
    }
    protobuf_c_message_free_unpacked(answer, NULL);
    fprintf(cli->out, "Compacted with revision %" PRId64 "\n", revision);
    return EXIT_DONE;
}

static int defragment(cli_t *cli, char *endpoint)
{
    Etcdserverpb__DefragmentRequest request = ETCDSERVERPB__DEFRAGMENT_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    char *error = NULL;
    char *quoted = go_quoted(endpoint, strlen(endpoint));
    int code = EXIT_DONE;
    grpc_client_t *client = cli_new_client(cli, &endpoint, 1, &code);
    fprintf(cli->out, "Defragmenting %s\n", quoted);
    if (client != NULL && cli_call(cli, client, "/etcdserverpb.Maintenance/Defragment",
                                   &request.base, &etcdserverpb__defragment_response__descriptor,
                                   CLEAN_MS, RETRY_NEVER, &answer, &error) == 0) {
        protobuf_c_message_free_unpacked(answer, NULL);
        fprintf(cli->out, "Defragmented %s\n", quoted);
    } else if (client != NULL) {
        code = cli_report(cli, EXIT_ERROR, error);
    }
    grpc_client_destroy(&client);
    free(quoted);
    return code;
}

/* Deletes the keys, then compacts and defragments if requested. Only the last two steps can return an exit code. */
static int clean_up(cli_t *cli, const char *prefix)
{
    Etcdserverpb__DeleteRangeRequest request = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    request.key = kv_prefix_start(prefix);
    request.range_end = kv_prefix_end(prefix);
    ProtobufCMessage *answer = NULL;
    char *error = NULL;
    int code = EXIT_DONE;
    if (cli_call(cli, cli->client, "/etcdserverpb.KV/DeleteRange", &request.base,
                 &etcdserverpb__delete_range_response__descriptor, CLEAN_MS, RETRY_REPEATABLE,
                 &answer, &error) != 0) {
        fprintf(cli->out, "FAIL: Cleanup failed during key deletion: ERROR(%s)\n", error);
        free(error);
    } else if (flags_bool(&cli->flags, "auto-compact")) {
        code = compact(
            cli,
            ((const Etcdserverpb__DeleteRangeResponse *)(const void *)answer)->header->revision);
    }
    protobuf_c_message_free_unpacked(answer, NULL);
    free(request.key.data);
    free(request.range_end.data);
    const strings_t *endpoints = flags_strings(&cli->flags, "endpoints");
    bool defragments = flags_bool(&cli->flags, "auto-defrag");
    for (size_t i = 0; defragments && i < endpoints->n && code == EXIT_DONE; i++) {
        code = defragment(cli, endpoints->items[i]);
    }
    return code;
}

/* ---- the load ---- */

static bool report_errors(cli_t *cli, const load_result_t *result)
{
    if (result->error_count > 0) {
        fputs("FAIL: too many errors\n", cli->out);
    }
    for (size_t i = 0; i < result->error_count; i++) {
        fprintf(cli->out, "FAIL: ERROR(%s) -> %" PRId64 "\n", result->errors[i].text,
                result->errors[i].count);
    }
    return result->error_count == 0;
}

static const model_t *model_of(cli_t *cli, int *code_p)
{
    const char *name = flags_string(&cli->flags, "load");
    const model_t *model = find_model(name);
    *code_p = EXIT_DONE;
    if (!model) {
        hint_values(cli->err, &cli->flags, "load");
        *code_p = cli_fail(cli, EXIT_BAD_FEATURE, "unknown load option %s", name);
    }
    return model;
}

/* Runs the load and deletes its keys. Returns 0 or an exit code. */
static int run_load(cli_session_t *session, load_cfg_t *load, load_result_t *result)
{
    load->cli = session->cli;
    load->signals = session->signals;
    int code = load_run(load, result);
    int clean_code = clean_up(session->cli, load->prefix);
    return code != EXIT_DONE ? code : clean_code;
}

/* ---- check perf ---- */

static const flag_def_t perf_flags[] = {
    {"load", 0, FLAG_STRING, "s", "workload size: s (small), m (medium), l (large) or xl (xLarge)"},
    {"prefix", 0, FLAG_STRING, "/etcdctl-check-perf/", "prefix of the test keys"},
    {"auto-compact", 0, FLAG_BOOL, "false", "compact the history after the test"},
    {"auto-defrag", 0, FLAG_BOOL, "false", "defragment the endpoints after the test"},
    {"duration", 0, FLAG_DURATION, "1m0s", "how long to write (etcdctl does not have this flag)"},
    {0},
};

static int report_perf(cli_t *cli, const model_t *model, const load_result_t *result)
{
    bool is_good = report_errors(cli, result);
    double rate = result->seconds > 0 ? (double)result->done / result->seconds : 0;
    bool is_fast = rate / (double)model->rate > RATE_SHARE;
    bool is_prompt = result->slowest_s <= SLOWEST_S;
    bool is_even = result->deviation_s <= DEVIATION_S;
    fprintf(cli->out,
            is_fast ? "PASS: Throughput is %d writes/s\n"
                    : "FAIL: Throughput too low: %d writes/s\n",
            (int)rate + 1);
    fprintf(cli->out,
            is_prompt ? "PASS: Slowest request took %fs\n" : "Slowest request took too long: %fs\n",
            result->slowest_s);
    fprintf(cli->out, is_even ? "PASS: Stddev is %fs\n" : "Stddev too high: %fs\n",
            result->deviation_s);
    is_good = is_good && is_fast && is_prompt && is_even;
    fputs(is_good ? "PASS\n" : "FAIL\n", cli->out);
    return is_good ? EXIT_DONE : EXIT_ERROR;
}

static int run_perf(cli_t *cli, const strings_t *args)
{
    (void)args;
    int code = EXIT_DONE;
    const model_t *model = model_of(cli, &code);
    if (code != EXIT_DONE) {
        return code;
    }
    cli_session_t session;
    load_result_t result = {0};
    load_cfg_t load = {.clients = model->clients,
                       .rate = model->rate,
                       .duration_ms = flags_duration_ns(&cli->flags, "duration") / NS_PER_MS,
                       .prefix = flags_string(&cli->flags, "prefix"),
                       .key_size = 256,
                       .value_size = 1024};
    if (load.duration_ms <= 0) {
        return cli_fail(cli, EXIT_BAD_ARGS, "--duration must be at least 1ms");
    }
    code = cli_session_begin(&session, cli, 0);
    code = code == EXIT_DONE ? check_prefix(cli, load.prefix) : code;
    code = code == EXIT_DONE ? run_load(&session, &load, &result) : code;
    code = code == EXIT_DONE ? report_perf(cli, model, &result) : code;
    load_result_deinit(&result);
    return cli_session_end(&session, code);
}

/* ---- check datascale ---- */

static const flag_def_t datascale_flags[] = {
    {"load", 0, FLAG_STRING, "s", "workload size: s (small), m (medium), l (large) or xl (xLarge)"},
    {"prefix", 0, FLAG_STRING, "/etcdctl-check-datascale/", "prefix of the test keys"},
    {"auto-compact", 0, FLAG_BOOL, "false", "compact the history after the test"},
    {"auto-defrag", 0, FLAG_BOOL, "false", "defragment the endpoints after the test"},
    {0},
};

static int memory_is_unknown(cli_t *cli, const char *when)
{
    fprintf(cli->out, "FAIL: Could not read process_resident_memory_bytes %s the put operations.\n",
            when);
    return EXIT_ERROR;
}

/* Measures the server's memory before and after the load, and only then deletes the keys. */
static int measure_memory(cli_session_t *session, load_cfg_t *load)
{
    cli_t *cli = session->cli;
    const char *endpoint = flags_strings(&cli->flags, "endpoints")->items[0];
    load_result_t result = {0};
    double before = memory_of_server(cli, endpoint);
    if (before <= 0) {
        return memory_is_unknown(cli, "before");
    }
    fprintf(cli->out,
            "Start data scale check for work load [%" PRId64
            " key-value pairs, %zu bytes per key-value, %zu concurrent clients].\n",
            load->count, load->key_size + load->value_size, load->clients);
    fflush(cli->out);
    load->cli = cli;
    load->signals = session->signals;
    int code = load_run(load, &result);
    double after = code == EXIT_DONE ? memory_of_server(cli, endpoint) : 0;
    int clean_code = clean_up(cli, load->prefix);
    code = code != EXIT_DONE ? code : clean_code;
    if (code == EXIT_DONE && after <= 0) {
        code = memory_is_unknown(cli, "after");
    } else if (code == EXIT_DONE && !report_errors(cli, &result)) {
        code = EXIT_ERROR;
    } else if (code == EXIT_DONE) {
        fprintf(cli->out, "PASS: Approximate system memory used : %.2f MB.\n",
                (after - before) / BYTES_PER_MB);
    }
    load_result_deinit(&result);
    return code;
}

static int run_datascale(cli_t *cli, const strings_t *args)
{
    (void)args;
    int code = EXIT_DONE;
    const model_t *model = model_of(cli, &code);
    if (code != EXIT_DONE) {
        return code;
    }
    cli_session_t session;
    load_cfg_t load = {.clients = model->clients,
                       .count = model->count,
                       .prefix = flags_string(&cli->flags, "prefix"),
                       .key_size = 512,
                       .value_size = 512};
    code = cli_session_begin(&session, cli, 0);
    code = code == EXIT_DONE ? check_prefix(cli, load.prefix) : code;
    code = code == EXIT_DONE ? measure_memory(&session, &load) : code;
    return cli_session_end(&session, code);
}

/* ---- command definitions ---- */

static const command_t check_perf = {
    .name = "perf",
    .arguments = "[options]",
    .summary = "Writes at a fixed rate for a minute and reports whether the cluster keeps up",
    .flags = perf_flags,
    .run = run_perf,
};
static const command_t check_datascale = {
    .name = "datascale",
    .arguments = "[options]",
    .summary = "Writes many keys and reports how much memory they use on the first endpoint",
    .flags = datascale_flags,
    .run = run_datascale,
};
static const command_t *const check_commands[] = {&check_datascale, &check_perf, NULL};

const command_t command_check = {
    .name = "check",
    .summary = "Runs load tests against the cluster",
    .text =
        "Runs load tests against the cluster. The tests write keys under --prefix and delete them\n"
        "afterwards.\n\n"
        "The history counts against the storage quota until it is compacted. \"perf\" passes if\n"
        "the cluster reaches 90% of the target rate, no write takes more than 0.5 s, and the\n"
        "standard deviation is at most 0.1 s.\n\n"
        "  --load  clients  perf: writes/s  datascale: keys of 1 KiB\n"
        "  s            50             150                    10,000\n"
        "  m           200           1,000                   100,000\n"
        "  l           500           8,000                 1,000,000\n"
        "  xl        1,000          15,000                 3,000,000",
    .group = GROUP_UTILITY,
    .children = check_commands,
};
