/* alarm: lists and disarms the members' alarms. */
#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "cli/commands/commands.h"

static int ask(cli_t *cli, const Etcdserverpb__AlarmRequest *request,
               Etcdserverpb__AlarmResponse **answer_p)
{
    ProtobufCMessage *answer = NULL;
    int code = cli_ask(cli, "/etcdserverpb.Maintenance/Alarm", &request->base,
                       &etcdserverpb__alarm_response__descriptor, RETRY_REPEATABLE, &answer);
    *answer_p = (void *)answer;
    return code;
}

static int list(cli_t *cli, Etcdserverpb__AlarmResponse **answer_p)
{
    Etcdserverpb__AlarmRequest request = ETCDSERVERPB__ALARM_REQUEST__INIT;
    int code = cli_connect(cli);
    return code != EXIT_DONE ? code : ask(cli, &request, answer_p);
}

static int run_list(cli_t *cli, const strings_t *args)
{
    if (args->n != 0) {
        return cli_fail(cli, EXIT_BAD_ARGS, "alarm list command accepts no arguments");
    }
    Etcdserverpb__AlarmResponse *alarms = NULL;
    int code = list(cli, &alarms);
    if (code == EXIT_DONE) {
        code = PRINT(&cli->printer, alarms, alarms);
    }
    etcdserverpb__alarm_response__free_unpacked(alarms, NULL);
    return code;
}

/* Disarms the alarms one at a time, as clientv3 does. The output merges the responses, so it has no header. */
static int disarm(cli_t *cli, const Etcdserverpb__AlarmResponse *raised)
{
    assert(raised);
    Etcdserverpb__AlarmResponse disarmed = ETCDSERVERPB__ALARM_RESPONSE__INIT;
    disarmed.alarms = xcalloc(raised->n_alarms + 1, sizeof(Etcdserverpb__AlarmMember *));
    int code = EXIT_DONE;
    for (size_t i = 0; i < raised->n_alarms && code == EXIT_DONE; i++) {
        Etcdserverpb__AlarmRequest request = ETCDSERVERPB__ALARM_REQUEST__INIT;
        request.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE;
        request.memberid = raised->alarms[i]->memberid;
        request.alarm = raised->alarms[i]->alarm;
        Etcdserverpb__AlarmResponse *answer = NULL;
        code = ask(cli, &request, &answer);
        if (answer != NULL && answer->n_alarms > 0) { /* otherwise it was already disarmed */
            disarmed.alarms[disarmed.n_alarms++] = raised->alarms[i];
        }
        etcdserverpb__alarm_response__free_unpacked(answer, NULL);
    }
    if (code == EXIT_DONE) {
        code = PRINT(&cli->printer, alarms, &disarmed);
    }
    free(disarmed.alarms);
    return code;
}

static int run_disarm(cli_t *cli, const strings_t *args)
{
    if (args->n != 0) {
        return cli_fail(cli, EXIT_BAD_ARGS, "alarm disarm command accepts no arguments");
    }
    Etcdserverpb__AlarmResponse *raised = NULL;
    int code = list(cli, &raised);
    if (code == EXIT_DONE) {
        code = disarm(cli, raised);
    }
    etcdserverpb__alarm_response__free_unpacked(raised, NULL);
    return code;
}

static const command_t alarm_disarm = {
    .name = "disarm",
    .summary = "Clears all alarms",
    .text =
        "Clears all alarms, so that the cluster accepts writes again. Fix the cause first, or the\n"
        "alarm is raised again.",
    .run = run_disarm};
static const command_t alarm_list = {
    .name = "list", .summary = "Lists the active alarms", .run = run_list};
static const command_t *const alarm_commands[] = {&alarm_disarm, &alarm_list, NULL};

const command_t command_alarm = {
    .name = "alarm",
    .summary = "Lists and clears alarms, which make the cluster reject writes",
    .text =
        "Lists and clears alarms. A member raises NOSPACE when its data exceeds the storage "
        "quota,\n"
        "and CORRUPT when its data has diverged from that of the other members. An active alarm\n"
        "makes the cluster reject writes.",
    .group = GROUP_CLUSTER,
    .children = alarm_commands,
};
