/* endpoint overview: shows the state of all members, as the queried member sees it. */
#include <inttypes.h>
#include <native.pb-c.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/go_value.h"
#include "base/text/utf8.h"
#include "base/xalloc.h"
#include "cli/commands/cluster/cluster.h"
#include "cli/print/json.h"
#include "cli/service/service.h"
#include "messages/remedies.h"

/* ---- JSON output: every field, found by reflection ---- */

static void write_message(json_writer_t *json, const char *name, const ProtobufCMessage *message);

static void write_value(json_writer_t *json, const char *name, ProtobufCType type,
                        const void *value)
{
    switch (type) {
    case PROTOBUF_C_TYPE_MESSAGE:
        write_message(json, name, *(ProtobufCMessage *const *)value);
        break;
    case PROTOBUF_C_TYPE_STRING: json_write_text(json, name, *(char *const *)value); break;
    case PROTOBUF_C_TYPE_BOOL:
        json_write_bool(json, name, *(const protobuf_c_boolean *)value);
        break;
    case PROTOBUF_C_TYPE_UINT32: json_write_u64(json, name, *(const uint32_t *)value); break;
    default: json_write_u64(json, name, *(const uint64_t *)value); /* no field is negative */
    }
}

static void write_field(json_writer_t *json, const ProtobufCFieldDescriptor *field,
                        const ProtobufCMessage *message)
{
    const void *value = (const char *)message + field->offset;
    /* Repeated fields are all arrays of pointers. */
    if (field->label == PROTOBUF_C_LABEL_REPEATED) {
        size_t count =
            *(const size_t *)(const void *)((const char *)message + field->quantifier_offset);
        void *const *items = *(void *const *const *)value;
        json_write_open(json, field->name, '[');
        for (size_t i = 0; i < count; i++) {
            write_value(json, NULL, field->type, &items[i]);
        }
        json_write_close(json, ']');
    } else if (field->type != PROTOBUF_C_TYPE_MESSAGE || *(void *const *)value) {
        write_value(json, field->name, field->type, value);
    }
}

static void write_message(json_writer_t *json, const char *name, const ProtobufCMessage *message)
{
    json_write_open(json, name, '{');
    for (unsigned i = 0; i < message->descriptor->n_fields; i++) {
        write_field(json, &message->descriptor->fields[i], message);
    }
    json_write_close(json, '}');
}

/* ---- text output ---- */

enum { COLUMNS = 10, CELL_BYTES = 48 };
typedef char row_t[COLUMNS][CELL_BYTES];

static void put_time(char cell[CELL_BYTES], uint64_t us)
{
    char text[GO_DURATION_BYTES] = "-";
    if (us) {
        go_format_duration((int64_t)(us < 1000 ? us : us / 100 * 100) * 1000, text);
    }
    (void)snprintf(cell, CELL_BYTES, "%s", text);
}

static void put_rate(char cell[CELL_BYTES], uint64_t count, uint64_t duration_ms)
{
    (void)snprintf(cell, CELL_BYTES, "%" PRIu64, duration_ms ? count * 1000 / duration_ms : 0);
}

static void put_size(char cell[CELL_BYTES], const Quoral__MemberOverview *member)
{
    char *size = printer_size(member->in_use_bytes);
    char *quota = printer_size(member->quota_bytes);
    (void)snprintf(cell, CELL_BYTES, member->quota_bytes ? "%s of %s" : "%s", size, quota);
    free(size);
    free(quota);
}

static void put_backup(char cell[CELL_BYTES], const Quoral__MemberOverview *member)
{
    const Quoral__BackupOverview *backup = member->backup;
    bool is_known = backup && backup->last_ms && backup->last_ms <= member->now_ms;
    char age[GO_DURATION_BYTES] = "-";
    if (is_known) {
        go_format_duration((int64_t)((member->now_ms - backup->last_ms) / 1000) * 1000000000, age);
    }
    (void)snprintf(cell, CELL_BYTES, is_known ? "%s ago" : "%s", age);
}

static const char *role_of(const Quoral__MemberOverview *member)
{
    if (member->missing[0]) {
        return "missing";
    }
    if (member->conflict[0]) {
        return "conflict";
    }
    if (member->is_learner) {
        return member->is_replica ? "replica" : "learner";
    }
    return member->leader == member->id ? "leader" : "follower";
}

static void fill(row_t row, const Quoral__MemberOverview *member, uint64_t commit_index)
{
    static const Quoral__Figures nothing = QUORAL__FIGURES__INIT;
    const Quoral__Figures *recent = member->recent ? member->recent : &nothing;
    uint64_t lag = commit_index > member->applied_index ? commit_index - member->applied_index : 0;
    (void)snprintf(row[0], CELL_BYTES, "%s", member->name[0] ? member->name : "-");
    (void)snprintf(row[1], CELL_BYTES, "%s", role_of(member));
    if (member->missing[0]) {
        return;
    }
    (void)snprintf(row[2], CELL_BYTES, "%s", member->version);
    (void)snprintf(row[3], CELL_BYTES, "%" PRIu64, lag);
    put_size(row[4], member);
    put_rate(row[5], recent->reads, recent->duration_ms);
    put_rate(row[6], recent->writes, recent->duration_ms);
    put_time(row[7], recent->write_p99_us);
    put_time(row[8], recent->sync_p99_us);
    put_backup(row[9], member);
}

static void print_rows(FILE *out, row_t *rows, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        size_t blanks = 0;
        for (size_t k = 0; k < COLUMNS; k++) {
            size_t width = 0;
            for (size_t n = 0; n < count; n++) {
                width = utf8_count(rows[n][k]) > width ? utf8_count(rows[n][k]) : width;
            }
            if (rows[i][k][0]) {
                fprintf(out, "%*s%s", (int)blanks, "", rows[i][k]);
                blanks = 0;
            }
            blanks += width + 2 - utf8_count(rows[i][k]);
        }
        fprintf(out, "\n");
    }
}

static bool is_reported_before(const Quoral__OverviewResponse *answer, size_t position,
                               const char *what)
{
    for (size_t i = 0; i < position; i++) {
        for (size_t k = 0; k < answer->members[i]->n_problems; k++) {
            if (strcmp(answer->members[i]->problems[k]->what, what) == 0) {
                return true;
            }
        }
    }
    return false;
}

/* A restored cluster begins with one voter, and its other founders are replicas until they have copied the data. */
static bool is_restoring(const Quoral__OverviewResponse *answer)
{
    return is_reported_before(answer, answer->n_members, RESTORING_PROBLEM);
}

static const Quoral__Problem *find_stale_join(const Quoral__MemberOverview *member)
{
    for (size_t i = 0; i < member->n_problems; i++) {
        if (strncmp(member->problems[i]->kind, "join-", strlen("join-")) == 0) {
            return member->problems[i];
        }
    }
    return NULL;
}

static bool has_stale_join(const Quoral__MemberOverview *member, const Quoral__Problem *problem)
{
    const Quoral__Problem *own = find_stale_join(member);
    return own && strcmp(own->what, problem->what) == 0 &&
           strcmp(own->remedy, problem->remedy) == 0;
}

/* Most members have the same list, so the problem is printed once, with the names of all that have it. */
static void print_stale_join(FILE *out, const Quoral__OverviewResponse *answer, size_t position)
{
    const Quoral__Problem *problem = find_stale_join(answer->members[position]);
    const char *separator = "";
    for (size_t i = 0; i < answer->n_members; i++) {
        if (!has_stale_join(answer->members[i], problem)) {
            continue;
        }
        if (i < position) {
            return;
        }
        (void)fprintf(out, "%s%s", separator, answer->members[i]->name);
        separator = ", ";
    }
    (void)fprintf(out, ": %s. %s\n", problem->what, problem->remedy);
}

/* Only conflicts have no separate remedy. Several members may report the same process, which is printed once. */
static void print_problems(FILE *out, const Quoral__OverviewResponse *answer, size_t position)
{
    const Quoral__MemberOverview *member = answer->members[position];
    const char *name = member->name[0] ? member->name : "a new member";
    if (member->missing[0]) {
        char age[GO_DURATION_BYTES] = "";
        go_format_duration((int64_t)(member->missing_ms / 1000) * 1000000000, age);
        fprintf(out, "%s: %s", name, member->missing);
        if (member->missing_ms) {
            fprintf(out, " (last seen %s ago)", age);
        }
        bool is_dispensable = member->is_replica && !is_restoring(answer);
        fprintf(out, "%s\n",
                is_dispensable ? ". It is a replica, so the quorum is not affected." : "");
    }
    for (size_t i = 0; i < member->n_problems; i++) {
        const Quoral__Problem *problem = member->problems[i];
        if (problem == find_stale_join(member)) {
            print_stale_join(out, answer, position);
        } else if (problem->remedy[0]) {
            fprintf(out, "%s: %s. %s\n", name, problem->what, problem->remedy);
        } else if (member->conflict[0] && i == 0) {
            fprintf(out, "%s: %s.\n", name, problem->what);
        } else if (!is_reported_before(answer, position, problem->what)) {
            fprintf(out, "Conflict: %s\n", problem->what);
        }
    }
}

void cluster_print_missing_voters(FILE *out, const char *start, uint32_t voters, uint32_t target)
{
    if (voters < target) {
        (void)fprintf(
            out,
            "%s cluster has %" PRIu32 " of %" PRIu32
            " voters. Members without --replica are promoted once they have caught up. If "
            "there are too few, start more, or lower the target with `quoralctl member "
            "voters`.\n",
            start, voters, target);
    }
}

static void print_missing_voters(FILE *out, const Quoral__OverviewResponse *answer)
{
    uint32_t voters = 0;
    for (size_t i = 0; i < answer->n_members; i++) {
        voters += !answer->members[i]->is_learner;
    }
    cluster_print_missing_voters(out, "The", voters, answer->voters_target);
}

static void print_copied(FILE *out, const Quoral__OverviewResponse *answer)
{
    const Quoral__MemberOverview *latest = NULL;
    for (size_t i = 0; i < answer->n_members; i++) {
        if (answer->members[i]->copied_ms > (latest ? latest->copied_ms : 1000)) {
            latest = answer->members[i];
        }
    }
    if (latest && latest->copied_ms <= latest->now_ms) {
        char age[GO_DURATION_BYTES];
        go_format_duration((int64_t)((latest->now_ms - latest->copied_ms) / 1000) * 1000000000,
                           age);
        (void)fprintf(out, "The last copy of the continuous backup is %s old.%s\n", age,
                      strcmp(latest->copy_check, "unverified") == 0
                          ? " It is unverified: no check has found it at the destination."
                          : "");
    }
}

static void print(cli_t *cli, const Quoral__OverviewResponse *answer)
{
    static const row_t titles = {"NAME",    "ROLE",     "VERSION",   "LAG",      "SIZE",
                                 "READS/S", "WRITES/S", "WRITE P99", "SYNC P99", "BACKUP"};
    row_t *rows = xcalloc(answer->n_members + 1, sizeof *rows);
    uint64_t commit_index = 0;
    memcpy(rows[0], titles, sizeof titles);
    for (size_t i = 0; i < answer->n_members; i++) {
        uint64_t known = answer->members[i]->commit_index;
        commit_index = known > commit_index ? known : commit_index;
    }
    for (size_t i = 0; i < answer->n_members; i++) {
        fill(rows[i + 1], answer->members[i], commit_index);
    }
    print_rows(cli->out, rows, answer->n_members + 1);
    for (size_t i = 0; i < answer->n_members; i++) {
        print_problems(cli->out, answer, i);
    }
    if (!is_restoring(answer)) {
        print_missing_voters(cli->out, answer);
    }
    print_copied(cli->out, answer);
    free(rows);
}

/* ---- for other commands ---- */

enum { ADVICE_TIMEOUT_MS = 2000 };

/* Returns the overview of only the member that answers, or NULL after any error. The caller frees it. */
static Quoral__OverviewResponse *fetch_from(grpc_client_t *client, int64_t timeout_ms,
                                            grpc_status_t *status)
{
    Quoral__OverviewRequest request = QUORAL__OVERVIEW_REQUEST__INIT;
    ProtobufCMessage *message = NULL;
    request.only_this_member = true;
    int rc = grpc_client_call(client, "/quoral.Native/Overview", &request.base,
                              &quoral__overview_response__descriptor, timeout_ms, &message, status);
    return rc == 0 ? (Quoral__OverviewResponse *)message : NULL;
}

static Quoral__OverviewResponse *fetch_own(cli_t *cli)
{
    grpc_status_t status = {0};
    Quoral__OverviewResponse *answer = fetch_from(cli->client, ADVICE_TIMEOUT_MS, &status);
    grpc_status_deinit(&status);
    return answer;
}

bool cluster_voters_target(cli_t *cli, grpc_client_t *client, uint32_t *target_p)
{
    grpc_status_t status = {0};
    Quoral__OverviewResponse *answer = fetch_from(client, cli_command_timeout_ms(cli), &status);
    bool is_known = answer || status.code == GRPC_UNIMPLEMENTED;
    *target_p = answer ? answer->voters_target : 0;
    quoral__overview_response__free_unpacked(answer, NULL);
    grpc_status_deinit(&status);
    return is_known;
}

cluster_joining_t cluster_joining(cli_t *cli)
{
    Quoral__OverviewResponse *answer = fetch_own(cli);
    cluster_joining_t joining = {0};
    if (answer) {
        joining.uses_join = answer->voters_target > 0;
        joining.is_open = answer->n_members > 0 && answer->members[0]->is_open_join;
    }
    quoral__overview_response__free_unpacked(answer, NULL);
    return joining;
}

/* Only the member that has answered is known to have applied the change. Calls go to the endpoints in turn, so one of
 * them reaches it. Behind a load balancer, any member has to do. */
void cluster_warn_of_stale_join(cli_t *cli, const Etcdserverpb__ResponseHeader *header)
{
    Quoral__OverviewResponse *answer = header ? fetch_own(cli) : NULL;
    for (size_t left = flags_strings(&cli->flags, "endpoints")->n;
         left > 1 && answer && answer->header && answer->header->member_id != header->member_id;
         left--) {
        quoral__overview_response__free_unpacked(answer, NULL);
        answer = fetch_own(cli);
    }
    const Quoral__Problem *problem =
        answer && answer->n_members > 0 ? find_stale_join(answer->members[0]) : NULL;
    if (problem) {
        (void)fprintf(cli->err, "Warning: %s. %s\n", problem->what, problem->remedy);
    }
    quoral__overview_response__free_unpacked(answer, NULL);
}

/* The removed member exits. A linearizable read finds another one that has applied the removal. */
void cluster_warn_after_own_removal(cli_t *cli, uint64_t removed_id)
{
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    ProtobufCMessage *message = NULL;
    char *error = NULL;
    request.linearizable = true;
    bool has_answer = flags_strings(&cli->flags, "endpoints")->n > 1 &&
                      cli_call(cli, cli->client, "/etcdserverpb.Cluster/MemberList", &request.base,
                               &etcdserverpb__member_list_response__descriptor, ADVICE_TIMEOUT_MS,
                               RETRY_REPEATABLE, &message, &error) == 0;
    Etcdserverpb__MemberListResponse *answer = (Etcdserverpb__MemberListResponse *)message;
    if (has_answer && answer->header && answer->header->member_id != removed_id) {
        cluster_warn_of_stale_join(cli, answer->header);
    } else {
        (void)fputs("Warning: if --join lists the removed member, it is now out of date. Run "
                    "\"endpoint overview\" on another member for the list to use.\n",
                    cli->err);
    }
    etcdserverpb__member_list_response__free_unpacked(answer, NULL);
    free(error);
}

/* ---- the command ---- */

static int run(cli_t *cli, const strings_t *args)
{
    if (args->n) {
        return cli_fail(cli, EXIT_BAD_ARGS, "endpoint overview command accepts no arguments");
    }
    Quoral__OverviewRequest request = QUORAL__OVERVIEW_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    int code = cli_connect(cli);
    code = code ? code : service_check_format(cli);
    code = code ? code
                : cli_ask(cli, "/quoral.Native/Overview", &request.base,
                          &quoral__overview_response__descriptor, RETRY_LEADERLESS, &answer);
    if (code != EXIT_DONE) {
        return code;
    }
    if (cli->printer.ops == &printer_json) {
        json_writer_t *json = json_line_begin(cli->out);
        write_message(json, NULL, answer);
        json_line_end(&json);
    } else {
        print(cli, (const Quoral__OverviewResponse *)answer);
    }
    protobuf_c_message_free_unpacked(answer, NULL);
    return printer_flush(&cli->printer);
}

const command_t endpoint_overview = {
    .name = "overview",
    .summary = "Shows a summary of all members and their problems",
    .text = "Shows a summary of all members, as seen by the member that answers: role, version, "
            "lag in\n"
            "log entries, size and quota, request rates and latencies over the last minute, last\n"
            "backup, and any problems. -w json adds more details and the last ten minutes.\n\n"
            "Problems do not affect the exit code. In scripts, use \"endpoint health --cluster\".",
    .run = run};
