/* endpoint health: asks all endpoints at the same time. */
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/text/go_value.h"
#include "base/xalloc.h"
#include "cli/commands/cluster/cluster.h"
#include "cli/diagnosis.h"
#include "cli/hints.h"
#include "cli/streams.h"

enum { RETRY_PAUSE_MS = 500 };

static int64_t now_ns(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (int64_t)t.tv_sec * 1000000000 + t.tv_nsec;
}

typedef struct health_run health_run_t;

/* One endpoint: a read of some key goes through consensus, then its alarms are asked for. */
typedef struct health_probe {
    health_run_t *run;
    const char *endpoint;
    grpc_client_t *client;
    int64_t started_ns;
    Etcdserverpb__AlarmResponse *alarms;
    bool healthy;
    bool timed_out;
    char took[GO_DURATION_BYTES];
    char *error;
    bool finished;
} health_probe_t;

struct health_run {
    cli_t *cli;
    strings_t endpoints;
    cluster_voters_t voters; /* zero unless the endpoints come from the member list */
    uint32_t target;         /* of voters; 0 if the cluster has none */
    bool lacks_target;       /* the member that was asked did not answer */
    health_probe_t *probes;
    size_t n;
    endpoint_health_t *results; /* in the order they came in */
    size_t results_n;
};

static void finish_probe(health_probe_t *probe)
{
    probe->finished = true;
    probe->run->results[probe->run->results_n++] = (endpoint_health_t){
        probe->endpoint, probe->healthy, probe->took, probe->error != NULL ? probe->error : ""};
}

static void fail_probe(health_probe_t *probe, char **error_p)
{
    probe->healthy = false;
    probe->error = *error_p;
    *error_p = NULL;
}

static char *alarm_text(const Etcdserverpb__AlarmResponse *alarms)
{
    char *text = NULL;
    size_t size = 0;
    FILE *out = open_memstream(&text, &size);
    fputs("Active Alarm(s): ", out);
    for (size_t i = 0; i < alarms->n_alarms; i++) {
        switch (alarms->alarms[i]->alarm) {
        case ETCDSERVERPB__ALARM_TYPE__NOSPACE: fputs("NOSPACE ", out); break;
        case ETCDSERVERPB__ALARM_TYPE__CORRUPT: fputs("CORRUPT ", out); break;
        default: fputs("UNKNOWN ", out); break;
        }
    }
    fclose(out);
    return text;
}

static void on_alarms(void *arg, const uint8_t *message, size_t size)
{
    health_probe_t *probe = arg;
    if (probe->alarms == NULL) {
        probe->alarms = etcdserverpb__alarm_response__unpack(NULL, size, message);
    }
}

static void on_alarms_done(void *arg, const grpc_status_t *status)
{
    health_probe_t *probe = arg;
    char *error = NULL;
    if (status->code != GRPC_OK || probe->alarms == NULL) {
        error = xstrdup("Unable to fetch the alarm list");
        fail_probe(probe, &error);
    } else if (probe->alarms->n_alarms > 0) {
        error = alarm_text(probe->alarms);
        fail_probe(probe, &error);
    }
    finish_probe(probe);
}

static int64_t time_left_ms(const health_probe_t *probe)
{
    int64_t left =
        cli_command_timeout_ms(probe->run->cli) - (now_ns() - probe->started_ns) / 1000000;
    return left > 0 ? left : 0;
}

static void start_unary(health_probe_t *probe, const char *path, const ProtobufCMessage *request,
                        void (*on_message)(void *, const uint8_t *, size_t),
                        void (*on_done)(void *, const grpc_status_t *))
{
    streams_start(probe->client, request,
                  (grpc_stream_cfg_t){.path = path,
                                      .timeout_ms = time_left_ms(probe),
                                      .on_message = on_message,
                                      .on_done = on_done,
                                      .arg = probe});
}

static void on_key_done(void *arg, const grpc_status_t *status);

static void ask_key(health_probe_t *probe)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key.data = (uint8_t *)(uintptr_t) "health"; /* only read */
    request.key.len = strlen("health");
    start_unary(probe, "/etcdserverpb.KV/Range", &request.base, NULL, on_key_done);
}

static void on_key_done(void *arg, const grpc_status_t *status)
{
    health_probe_t *probe = arg;
    if (status->code == GRPC_UNAVAILABLE && !cli_known_error(status->message) &&
        !cli_is_error(status, API_COPYING) && time_left_ms(probe) > 0) {
        ask_key(probe); /* the connection broke; a read may be repeated */
        return;
    }
    go_format_duration(now_ns() - probe->started_ns, probe->took);
    /* Permission denied is an answer that consensus stands behind. */
    probe->healthy = status->code == GRPC_OK || status->code == GRPC_PERMISSION_DENIED;
    if (!probe->healthy) {
        probe->timed_out = status->code == GRPC_DEADLINE_EXCEEDED;
        char *error = cli_status_text(status);
        fail_probe(probe, &error);
        finish_probe(probe);
        return;
    }
    Etcdserverpb__AlarmRequest request = ETCDSERVERPB__ALARM_REQUEST__INIT;
    start_unary(probe, "/etcdserverpb.Maintenance/Alarm", &request.base, on_alarms, on_alarms_done);
}

static void run_probes(health_run_t *run)
{
    grpc_client_t **busy = xcalloc(run->n, sizeof(grpc_client_t *));
    for (size_t i = 0; i < run->n; i++) {
        run->probes[i].started_ns = now_ns();
        ask_key(&run->probes[i]);
    }
    while (run->results_n < run->n) {
        size_t busy_n = 0;
        for (size_t i = 0; i < run->n; i++) {
            if (!run->probes[i].finished) {
                busy[busy_n++] = run->probes[i].client;
            }
        }
        streams_poll(busy, busy_n, NULL, 0, -1);
    }
    free(busy);
}

/* A member that has completed the read knows the current target, unlike one that is still joining. */
static void fetch_target(health_run_t *run)
{
    for (size_t i = 0; i < run->n; i++) {
        if (run->probes[i].alarms != NULL) {
            run->lacks_target =
                !cluster_voters_target(run->cli, run->probes[i].client, &run->target);
            return;
        }
    }
}

/* Returns why the probes do not prove that the cluster has all its voters, or NULL. */
static const char *voters_problem(const health_run_t *run)
{
    if (run->voters.listed < run->target || run->voters.unstarted > 0) {
        return "voters are missing, so stopping a member could cost the cluster its quorum";
    }
    return run->lacks_target
               ? "a member did not report how many voters the cluster should have; try again"
               : NULL;
}

static void print_missing_voters(const health_run_t *run)
{
    cluster_voters_t voters = run->voters;
    fflush(run->cli->out);
    cluster_print_missing_voters(run->cli->err, "Warning: the", voters.listed, run->target);
    if (voters.unstarted > 0) {
        fprintf(
            run->cli->err,
            "Warning: only %u of %u voters have served since they were added or restored. Start "
            "the others, which have no client URL in `quoralctl member list`.\n",
            voters.listed - voters.unstarted, voters.listed);
    }
}

/* A listed voter that was recovered or restored alone is healthy, but in another cluster. Returns 0 or an exit code. */
static int check_same_voters(cli_t *cli, const health_probe_t *probe, cluster_voters_t voters)
{
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    ProtobufCMessage *list = NULL;
    char *error = NULL;
    request.linearizable = true;
    if (cli_call(cli, probe->client, "/etcdserverpb.Cluster/MemberList", &request.base,
                 &etcdserverpb__member_list_response__descriptor, cli_command_timeout_ms(cli),
                 RETRY_REPEATABLE, &list, &error) != 0) {
        return cli_report(cli, EXIT_ERROR, error);
    }
    cluster_voters_t own = cluster_count_voters((Etcdserverpb__MemberListResponse *)list);
    protobuf_c_message_free_unpacked(list, NULL);
    if (own.fingerprint == voters.fingerprint) {
        return 0;
    }
    return cli_fail(cli, EXIT_ERROR,
                    "%s lists different voters, so it serves another cluster or the membership "
                    "is changing; see `quoralctl endpoint overview`",
                    probe->endpoint);
}

/* Finds the endpoints and probes each one. Returns 0 or an exit code. */
static int probe_all(health_run_t *run, bool is_cluster, bool needs_voters)
{
    cli_t *cli = run->cli;
    int code = is_cluster || needs_voters
                   ? cluster_member_endpoints(cli, !is_cluster, &run->endpoints, &run->voters)
                   : cluster_endpoints(cli, &run->endpoints);
    run->probes = xcalloc(run->endpoints.n + 1, sizeof *run->probes);
    run->results = xcalloc(run->endpoints.n + 1, sizeof *run->results);
    for (size_t i = 0; i < run->endpoints.n && code == 0; i++) {
        grpc_client_t *client = cli_new_client(cli, &run->endpoints.items[i], 1, &code);
        if (client != NULL) {
            run->probes[run->n++] =
                (health_probe_t){.run = run, .endpoint = run->endpoints.items[i], .client = client};
        }
    }
    if (code == 0) {
        run_probes(run);
    }
    if (code == 0 && run->voters.listed > 0) {
        fetch_target(run);
    }
    return code;
}

static void clear_run(health_run_t *run)
{
    for (size_t i = 0; i < run->n; i++) {
        grpc_client_destroy(&run->probes[i].client);
        if (run->probes[i].alarms != NULL) {
            etcdserverpb__alarm_response__free_unpacked(run->probes[i].alarms, NULL);
        }
        free(run->probes[i].error);
    }
    free(run->probes);
    free(run->results);
    strings_deinit(&run->endpoints);
    *run = (health_run_t){.cli = run->cli};
}

/* Prints the results, and returns the exit code. */
static int report(const health_run_t *run, bool needs_voters)
{
    cli_t *cli = run->cli;
    for (size_t i = 0; i < run->n; i++) {
        if (run->probes[i].timed_out) {
            diagnosis_check_leaders(cli, run->probes[i].client);
        }
    }
    int code = PRINT(&cli->printer, health, run->results, run->results_n);
    if (code != 0) {
        return code;
    }
    print_missing_voters(run);
    if (needs_voters && voters_problem(run)) {
        return cli_fail(cli, EXIT_ERROR, "%s", voters_problem(run));
    }
    for (size_t i = 0; i < run->n && needs_voters && code == 0; i++) {
        code = run->probes[i].alarms ? check_same_voters(cli, &run->probes[i], run->voters) : 0;
    }
    for (size_t i = 0; i < run->n && code == 0; i++) {
        if (run->probes[i].error != NULL) {
            hint_login_if_needed(cli->err, run->probes[i].error);
            code = cli_fail(cli, EXIT_ERROR, "unhealthy cluster");
        }
    }
    return code;
}

static int run_health(cli_t *cli, const strings_t *args)
{
    (void)args;
    health_run_t run = {.cli = cli};
    bool is_cluster = flags_bool(&cli->flags, "cluster");
    bool needs_voters = flags_changed(&cli->flags, "all-voters")
                            ? flags_bool(&cli->flags, "all-voters")
                            : is_cluster;
    int code = cli_configure(cli);
    int64_t end_ms = cli_now_ms() + cli_command_timeout_ms(cli);
    code = code ? code : probe_all(&run, is_cluster, needs_voters);
    /* A probe waits for a member that is restarting. The voters of a new or restored cluster get the same time,
     * although they have no URL to probe yet. */
    while (code == 0 && is_cluster && needs_voters && voters_problem(&run) &&
           cli_now_ms() + RETRY_PAUSE_MS < end_ms) {
        clear_run(&run);
        (void)poll(NULL, 0, RETRY_PAUSE_MS);
        code = probe_all(&run, is_cluster, needs_voters);
    }
    code = code ? code : report(&run, needs_voters);
    clear_run(&run);
    return code;
}

static const flag_def_t health_flags[] = {
    {"all-voters", 0, FLAG_BOOL, "false",
     "check every voter, and fail if the cluster has too few; --cluster turns this on"},
    {0},
};

const command_t endpoint_health = {
    .name = "health",
    .summary = "Checks whether each endpoint is healthy",
    .text =
        "Checks whether each member in --endpoints is healthy: it must complete a read that needs "
        "a\n"
        "quorum, and there must be no active alarm. The exit code is 1 if any member is "
        "unhealthy.\n\n"
        "--cluster checks all members. It also fails if the cluster still has too few voters when\n"
        "--command-timeout ends, unless you pass --all-voters=false.",
    .flags = health_flags,
    .run = run_health};
