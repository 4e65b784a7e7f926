/* service applied: shows the revision that each instance has applied, or waits until all have reached one. */
#include "cli/applied.h"
#include "cli/kv_requests.h"
#include "cli/native.h"
#include "cli/service/service.h"
#include "base/time/time_units.h"

const flag_def_t service_applied_flags[] = {
    {"rev", 0, FLAG_INT, "0", "wait until every instance has applied this revision"},
    {"changed", 0, FLAG_STRINGS, "",
     "the keys changed in --rev; an instance that does not follow them has not applied it"},
    {"timeout", 0, FLAG_DURATION, "0s", "how long to wait for --rev; 0s waits indefinitely"},
    {"allow-no-instances", 0, FLAG_BOOL, "false",
     "with --rev, succeed even if the service has no instances"},
    {0},
};

static int check(cli_t *cli, const strings_t *args)
{
    int64_t revision = flags_int(&cli->flags, "rev");
    if (args->n != 1) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "service applied command needs 1 argument: the service");
    }
    if (revision < 0) {
        return cli_fail(cli, EXIT_BAD_ARGS, "--rev must be greater than 0");
    }
    if (revision == 0 && flags_changed(&cli->flags, "timeout")) {
        return cli_fail(cli, EXIT_BAD_ARGS, "--timeout requires --rev");
    }
    if (revision == 0 && flags_changed(&cli->flags, "allow-no-instances")) {
        return cli_fail(cli, EXIT_BAD_ARGS, "--allow-no-instances requires --rev");
    }
    return service_check_name(cli, "service", args->items[0]);
}

int service_applied(cli_t *cli, const strings_t *args)
{
    int code = check(cli, args);
    quoral_client_t *client = code == EXIT_DONE ? native_connect(cli, NATIVE_QUIET, &code) : NULL;
    code = client ? service_check_format(cli) : code;
    code = code ? code : service_read_revision(cli, client, args->items[0], &(int64_t){0});
    if (client && code == EXIT_DONE) {
        applied_t applied = {.cli = cli,
                             .native = client,
                             .service = args->items[0],
                             .revision = flags_int(&cli->flags, "rev")};
        const strings_t *keys = flags_strings(&cli->flags, "changed");
        for (size_t i = 0; i < keys->n; i++) {
            applied_add(&applied,
                        (ProtobufCBinaryData){strlen(keys->items[i]), (uint8_t *)keys->items[i]},
                        (ProtobufCBinaryData){0});
        }
        Quoral__AppliedResponse *answer = NULL;
        code =
            applied_query(&applied, flags_duration_ns(&cli->flags, "timeout") / NS_PER_MS, &answer);
        if (code == EXIT_DONE) {
            code = applied_print(&applied, answer);
            quoral__applied_response__free_unpacked(answer, NULL);
        }
        applied_deinit(&applied);
    }
    quoral_client_destroy(&client);
    return code;
}
