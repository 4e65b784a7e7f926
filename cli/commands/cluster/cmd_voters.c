/* member voters: shows or sets the number of voters of a cluster that uses --join. */
#include <inttypes.h>
#include <native.pb-c.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/go_value.h"
#include "cli/commands/cluster/cluster.h"
#include "cli/print/json.h"
#include "cli/service/service.h"
#include "messages/limits.h"

/* ---- output ---- */

static const char *plural(uint32_t count)
{
    return count == 1 ? "" : "s";
}

static void print_next_steps(FILE *out, const Quoral__VotersResponse *counts)
{
    if (counts->voters > counts->target) {
        uint32_t surplus = counts->voters - counts->target;
        (void)fprintf(out, "The leader will demote %" PRIu32 " voter%s.\n", surplus,
                      plural(surplus));
        return;
    }
    uint32_t seats = counts->target - counts->voters;
    uint32_t promoted = seats < counts->candidates ? seats : counts->candidates;
    if (promoted) {
        (void)fprintf(out, "The leader will promote %" PRIu32 " replica%s once caught up.\n",
                      promoted, plural(promoted));
    }
    if (seats > promoted) {
        (void)fprintf(out, "Waiting for %" PRIu32 " more member%s to join without --replica.\n",
                      seats - promoted, plural(seats - promoted));
    }
}

static void print_text(FILE *out, const Quoral__VotersResponse *counts)
{
    (void)fprintf(out, "%" PRIu32 " voter%s (target %" PRIu32 "), %" PRIu32 " replica%s\n",
                  counts->voters, plural(counts->voters), counts->target, counts->replicas,
                  plural(counts->replicas));
    print_next_steps(out, counts);
}

static void print_json(FILE *out, const Quoral__VotersResponse *counts)
{
    json_writer_t *json = json_line_begin(out);
    json_write_open(json, NULL, '{');
    json_write_u64(json, "target", counts->target);
    json_write_u64(json, "voters", counts->voters);
    json_write_u64(json, "replicas", counts->replicas);
    json_write_u64(json, "candidates", counts->candidates);
    json_write_close(json, '}');
    json_line_end(&json);
}

/* ---- the call ---- */

/* A `target` of 0 changes nothing. Returns 0, or an exit code after printing the error. */
static int fetch(cli_t *cli, uint32_t target, ProtobufCMessage **response_p)
{
    Quoral__VotersRequest request = QUORAL__VOTERS_REQUEST__INIT;
    char *error = NULL;
    request.target = target;
    int rc = cli_call(cli, cli->client, "/quoral.Native/Voters", &request.base,
                      &quoral__voters_response__descriptor, cli_command_timeout_ms(cli),
                      target ? RETRY_NEVER : RETRY_REPEATABLE, response_p, &error);
    if (rc == GRPC_UNIMPLEMENTED) {
        (void)fputs("Warning: member voters needs a Quoral server\n", cli->err);
    }
    return cli_report(cli, EXIT_ERROR, error);
}

/* ---- the command ---- */

/* Sets *target, unless there is no argument. Returns 0 or an exit code. */
static int parse_target(cli_t *cli, const strings_t *args, uint32_t *target)
{
    if (args->n == 0) {
        return EXIT_DONE;
    }
    uint64_t number = 0;
    if (args->n > 1 || go_parse_uint(args->items[0], 10, LIMIT_MEMBERS, &number) || number == 0) {
        return cli_fail(cli, EXIT_BAD_ARGS, "member voters takes one number between 1 and %d",
                        LIMIT_MEMBERS);
    }
    *target = (uint32_t)number;
    return EXIT_DONE;
}

static int run(cli_t *cli, const strings_t *args)
{
    uint32_t target = 0;
    ProtobufCMessage *response = NULL;
    int code = parse_target(cli, args, &target);
    code = code == EXIT_DONE ? cli_connect(cli) : code;
    code = code == EXIT_DONE ? service_check_format(cli) : code;
    code = code == EXIT_DONE ? fetch(cli, target, &response) : code;
    if (code != EXIT_DONE) {
        return code;
    }
    if (target && target % 2 == 0) {
        (void)fprintf(cli->err,
                      "Warning: %" PRIu32 " voters tolerate no more failures than %" PRIu32
                      "; use an odd number\n",
                      target, target - 1);
    }
    cluster_warn_of_stale_join(cli, ((const Quoral__VotersResponse *)response)->header);
    if (cli->printer.ops == &printer_json) {
        print_json(cli->out, (const Quoral__VotersResponse *)response);
    } else {
        print_text(cli->out, (const Quoral__VotersResponse *)response);
    }
    protobuf_c_message_free_unpacked(response, NULL);
    return printer_flush(&cli->printer);
}

const command_t member_voters = {
    .name = "voters",
    .arguments = "[number]",
    .summary = "Shows or sets how many members vote in a cluster that uses --join",
    .text = "Shows or sets how many members vote in a cluster that uses --join. All other members\n"
            "are read replicas. The command returns when the new target is committed. The leader\n"
            "then promotes replicas or demotes voters, one at a time. The target cannot be raised\n"
            "while --join has only one founder.\n\n"
            "  member voters 5",
    .run = run};
