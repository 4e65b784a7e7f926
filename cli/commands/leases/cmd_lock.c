/* lock: holds a lock until interrupted, or while a command runs. */
#include <stdlib.h>
#include <string.h>

#include "base/time/clock_shell.h"
#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "cli/commands/commands.h"
#include "cli/commands/leases/lock_try.h"
#include "cli/kv_requests.h"
#include "cli/process_list.h"
#include "etcd/lock.pb-c.h"

static const flag_def_t lock_flags[] = {
    {"ttl", 0, FLAG_INT, "30", "seconds until the lock is released if this client dies"},
    {"value", 0, FLAG_STRING, "", "text that `elect -l` prints for the lock holder"},
    {"stop-when-lost", 0, FLAG_BOOL, "true",
     "stop the command and its child processes before another client can acquire the lock; if "
     "false, "
     "they finish, and a loss is still an error"},
    {"wait", 0, FLAG_DURATION, "0",
     "exit with 75 if the lock is still busy after this time, which may be 0; without this flag, "
     "there is no limit"},
    {"cron", 0, FLAG_BOOL, "false",
     "run the command on only one of the hosts that start it at about the same time"},
    {"cron-window", 0, FLAG_DURATION, "30s",
     "how long after a start --cron skips other starts; at most half the time between runs; "
     "from 30s on, it also skips those in the same clock minute"},
    {0},
};

/* clientv3's default for a session without a TTL. */
enum { DEFAULT_TTL_S = 60 };

static const char lost[] = LOCK_LOST;

/* ---- holding the lock ---- */

static int run_command(cli_session_t *session, const strings_t *args, ProtobufCBinaryData key,
                       int64_t revision, int64_t token)
{
    char *name = xstrndup(key.data, key.len);
    char *variables[] = {xasprintf("ETCD_LOCK_KEY=%s", name),
                         xasprintf("ETCD_LOCK_REV=%lld", (long long)revision),
                         xasprintf("QUORAL_LOCK_TOKEN=%lld", (long long)token)};
    size_t n = sizeof variables / sizeof *variables;
    char **argv = xcalloc(args->n, sizeof *argv);
    for (size_t i = 1; i < args->n; i++) {
        argv[i - 1] = args->items[i];
    }
    const flags_t *flags = &session->cli->flags;
    const cli_locked_command_t command = {.argv = argv,
                                          .variables = variables,
                                          .n_variables = n,
                                          .stops_when_lost = flags_bool(flags, "stop-when-lost"),
                                          .is_transparent = flags_bool(flags, "cron")};
    int code = cli_session_run(session, &command);
    free(argv);
    free(name);
    for (size_t i = 0; i < n; i++) {
        free(variables[i]);
    }
    return code;
}

/* Reads the key's create revision, which is the fencing token, and runs the command. If `revision` is 0, ETCD_LOCK_REV
 * is the revision of that read, at which the lock is also held. */
static int run_locked(cli_session_t *session, const strings_t *args, ProtobufCBinaryData key,
                      int64_t revision)
{
    Etcdserverpb__RangeResponse *range = NULL;
    int code = cli_session_take(session, key, lost, &range);
    if (code == EXIT_DONE) {
        code = run_command(session, args, key, revision ? revision : range->header->revision,
                           range->kvs[0]->create_revision);
    }
    etcdserverpb__range_response__free_unpacked(range, NULL);
    return code;
}

static int hold(cli_session_t *session, const strings_t *args, ProtobufCBinaryData key,
                int64_t revision)
{
    session->limit_ms = 0;
    if (args->n > 1) {
        return run_locked(session, args, key, revision);
    }
    return cli_session_hold(session, key, "lock lost on init", "session expired");
}

/* ---- acquiring the lock ---- */

static int lock_and_hold(cli_session_t *session, const strings_t *args)
{
    V3lockpb__LockRequest request = V3LOCKPB__LOCK_REQUEST__INIT;
    request.name = kv_borrow(slice_str(args->items[0]));
    request.lease = session->renewer.id;
    ProtobufCMessage *answer = NULL;
    int code = cli_session_call(session, "/v3lockpb.Lock/Lock", &request.base,
                                &v3lockpb__lock_response__descriptor, lost, &answer);
    const V3lockpb__LockResponse *lock = (const void *)answer;
    code = code ? code : hold(session, args, lock->key, lock->header->revision);
    protobuf_c_message_free_unpacked(answer, NULL);
    return code;
}

/* The Lock service cannot set a value, so this uses Campaign, which shares the lock's wait queue. */
static int lock_with_value(cli_session_t *session, const strings_t *args, const char *value)
{
    ProtobufCBinaryData key = {0};
    int code = cli_session_campaign(session, args->items[0], value, lost, &key);
    code = code ? code : hold(session, args, key, 0);
    free(key.data);
    return code;
}

static int queue_and_hold(cli_session_t *session, const strings_t *args)
{
    const char *value = flags_string(&session->cli->flags, "value");
    return value[0] ? lock_with_value(session, args, value) : lock_and_hold(session, args);
}

static int64_t duration_ms(const cli_t *cli, const char *flag)
{
    return flags_duration_ns(&cli->flags, flag) / NS_PER_MS;
}

/* Tries before it queues, so that even the shortest --wait acquires a free lock. */
static int try_and_hold(cli_session_t *session, const strings_t *args, int64_t start_ms,
                        cron_run_t run)
{
    const cli_t *cli = session->cli;
    const char *value = flags_string(&cli->flags, "value");
    bool is_cron = flags_bool(&cli->flags, "cron");
    char *key = xasprintf("%s/%llx", args->items[0], (unsigned long long)session->renewer.id);
    bool is_held = false;
    int code = is_cron ? lock_try_cron(session, key, value, run, &is_held)
                       : lock_try(session, key, value, &is_held);
    if (code == EXIT_DONE && is_held) {
        code = hold(session, args, kv_borrow(slice_str(key)), 0);
    } else if (code == EXIT_DONE && !is_cron) {
        session->limit_ms = start_ms + duration_ms(cli, "wait");
        session->is_queued = true;
        code = queue_and_hold(session, args);
    }
    free(key);
    return code;
}

/* Returns how long the cluster may take to respond to try_and_hold. */
static int64_t try_timeout_ms(const cli_t *cli)
{
    int64_t timeout_ms = cli_command_timeout_ms(cli);
    if (!flags_bool(&cli->flags, "cron")) {
        return duration_ms(cli, "wait") > timeout_ms ? duration_ms(cli, "wait") : timeout_ms;
    }
    /* A host that reached the cluster only after another host's window would repeat the job. */
    int64_t half_ms = duration_ms(cli, "cron-window") / 2;
    return flags_changed(&cli->flags, "command-timeout") && timeout_ms < half_ms ? timeout_ms
                                                                                 : half_ms;
}

/* ---- the command ---- */

static const char *check_arguments(const cli_t *cli, const strings_t *args)
{
    bool is_cron = flags_bool(&cli->flags, "cron");
    if (args->n == 0) {
        return "lock takes a lock name argument and an optional command to execute";
    }
    if (args->n == 1 && flags_changed(&cli->flags, "stop-when-lost") &&
        flags_bool(&cli->flags, "stop-when-lost")) {
        return "--stop-when-lost requires a command to run";
    }
    if (args->n > 1 && flags_bool(&cli->flags, "stop-when-lost") && !process_list_is_available()) {
        return "lock cannot stop a command without this PID namespace's /proc: mount it, or pass "
               "--stop-when-lost=false";
    }
    if (is_cron && (args->n == 1 || flags_changed(&cli->flags, "wait"))) {
        return "--cron requires a command to run, and cannot be used with --wait";
    }
    if (flags_changed(&cli->flags, "cron-window") &&
        (!is_cron || duration_ms(cli, "cron-window") / MS_PER_S < 2)) {
        return "--cron-window requires --cron, and must be at least 2s";
    }
    return duration_ms(cli, "wait") < 0 ? "--wait must not be negative" : NULL;
}

static int run_lock(cli_t *cli, const strings_t *args)
{
    int64_t start_ms = renewer_now_ms();
    const cron_run_t run = {.start_ms = (int64_t)(clock_unix_us() / US_PER_MS),
                            .window_ms = duration_ms(cli, "cron-window")};
    const char *error = check_arguments(cli, args);
    int code = error ? cli_fail(cli, EXIT_BAD_ARGS, "%s", error) : cli_connect(cli);
    if (code != EXIT_DONE) {
        return code;
    }
    bool is_cron = flags_bool(&cli->flags, "cron");
    int64_t ttl_s = flags_int(&cli->flags, "ttl");
    bool is_limited = is_cron || flags_changed(&cli->flags, "wait");
    cli_session_t session;
    code = cli_session_begin_limited(&session, cli, ttl_s > 0 ? ttl_s : DEFAULT_TTL_S,
                                     is_limited ? start_ms + try_timeout_ms(cli) : 0);
    if (code == EXIT_DONE) {
        code = is_limited ? try_and_hold(&session, args, start_ms, run)
                          : queue_and_hold(&session, args);
    }
    int end_code = cli_session_end(&session, code);
    return is_cron ? code
                   : end_code; /* a job keeps its status even if the lock must be left to expire */
}

const command_t command_lock = {
    .name = "lock",
    .arguments = "<lockname> [exec-command arg1 arg2 …]",
    .summary = "Acquires a named distributed lock",
    .text =
        "Waits for a named lock, prints its key, and holds the lock until interrupted. Only one\n"
        "client holds a lock at a time.\n\n"
        "If you give a command, the lock is held while the command runs, and quoralctl exits with\n"
        "the command's exit code. If the lock is lost, the command is stopped and quoralctl "
        "fails.\n"
        "The command's environment has the lock's key in ETCD_LOCK_KEY and a fencing token in\n"
        "QUORAL_LOCK_TOKEN. Put \"--\" before a command that has flags:\n\n"
        "  lock backup -- sh -c 'tar c data > backup.tar'\n\n"
        "With --cron, several hosts can have the same crontab line. One runs the command, and\n"
        "the others succeed silently:\n\n"
        "  0 3 * * * quoralctl lock --cron /locks/report -- ./report.sh",
    .group = GROUP_CONCURRENCY,
    .flags = lock_flags,
    .run = run_lock,
};
