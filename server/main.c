/* quorald: the server. Options, signals, and nothing else: node_shell.c puts the member together. */
#include <czmq.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/un.h>
#include <sysexits.h>
#include <unistd.h>

#include "actors/runtime/wiring.h"
#include "messages/limits.h"
#include "messages/version.h"
#include "base/containers/hash_shell.h"
#include "server/check_config_shell.h"
#include "server/joining/own_address_shell.h"
#include "server/log/fatal_shell.h"
#include "server/log/notify_shell.h"
#include "server/process/damage_restart_shell.h"
#include "server/storage/backup_io_shell.h"
#include "server/storage/data_mount_shell.h"
#include "server/storage/dir_permissions_shell.h"
#include "server/process/bus_error_shell.h"
#include "actors/runtime/libc/exhaustion_shell.h"
#include "server/monitoring/health_socket_shell.h"
#include "server/process/memory_shell.h"
#include "server/node_shell.h"
#include "server/options/options_shell.h"
#include "server/storage/recover_shell.h"
#include "server/storage/restore_shell.h"
#include "server/process/signals_shell.h"

extern char **environ;

/* Client connections need descriptors; the hard limit is ours to use. */
static void raise_descriptor_limit(void)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0) {
        limit.rlim_cur = limit.rlim_max;
        setrlimit(RLIMIT_NOFILE, &limit);
    }
}

/* Which node this is and where it listens, from whatever source: the URLs under their flags' names. */
static void say_what_starts(const options_t *options, log_t *log)
{
    const struct {
        const char *flag;
        const urls_t *urls;
    } lists[] = {
        {"listen-client-urls", &options->listen_client},
        {"listen-client-http-urls", &options->listen_client_http},
        {"listen-metrics-urls", &options->listen_metrics},
        {"listen-peer-urls", &options->listen_peer},
        {"listen-native-urls", &options->listen_native},
        {"listen-publish-urls", &options->listen_publish},
        {"listen-dns", &options->listen_dns},
    };
    buf_t listeners = {0};
    for (size_t i = 0; i < sizeof lists / sizeof *lists; i++) {
        if (lists[i].urls->count > 0) {
            char *text = urls_text(lists[i].urls);
            log_fields_append(&listeners, LOG_FIELDS(log_text(lists[i].flag, text)));
            free(text);
        }
    }
    log_write(log, LEVEL_INFO, LOG_HERE, "starting",
              LOG_FIELDS(log_text("version", QUORAL_VERSION), log_text("name", options->name),
                         log_text("data-dir", options->data_dir),
                         log_json(NULL, buf_slice(&listeners))));
    buf_deinit(&listeners);
}

/* systemd repeats a start that ends before the member is ready, even with status 0. A removed member must stay down,
 * so it exits with the status in the unit's RestartPreventExitStatus=. Frees `reason`, which may be NULL. */
static int exit_status(const log_t *log, char *reason, bool is_removed, int usual)
{
    const char *manager = getenv("NOTIFY_SOCKET");
    if (is_removed) {
        notify_status(manager, slice_str(reason));
    }
    free(reason);
    return is_removed && manager && !log_has_begun(log) ? EX_CONFIG : usual;
}

/* The member that the package configures must not wait for ports that are taken, usually by etcd. It would get them
 * when etcd restarts, and serve an empty store to etcd's clients. */
static bool must_leave_ports(const options_t *options)
{
    return getenv("NOTIFY_SOCKET") && options->has_initial_cluster &&
           strcmp(options->initial_cluster, "default=http://127.0.0.1:2380") == 0;
}

static int serve(char **argv, options_t *options, log_t *log)
{
    signals_begin_startup(log);
    damage_restart_init(argv);
    bus_error_install_handler();
    fatal_flush_on_crash();
    memory_shell_configure(options->budget_bytes);
    zsys_set_io_threads(LIMIT_PEER_IO_THREADS); /* before the first socket */
    raise_descriptor_limit();
    own_address_name_container(options);
    say_what_starts(options, log);
    dir_permissions_check("data-dir", options->data_dir, log);
    if (options->wal_dir) {
        dir_permissions_check("wal-dir", options->wal_dir, log);
    }
    if (!options->join.never_votes) { /* a read replica copies its data again */
        data_mount_check(options->data_dir, log);
        data_mount_check(options->wal_dir, log);
    }
    node_t *node = NULL;
    node_failure_t failure = {0};
    char *error = node_start(options, log, &node, &failure);
    if (error) {
        log_write(log, LEVEL_FATAL, LOG_HERE, error, NULL);
    }
    signals_end_startup();
    if (!node) {
        bool stays_down = failure.is_port_taken && must_leave_ports(options);
        return exit_status(log, error, failure.is_removed, stays_down ? EX_CONFIG : 1);
    }
    periodic_task_t *trim = memory_shell_start(options, log);
    char *reason = signals_wait(log);
    periodic_task_destroy(&trim);
    node_stop(&node);
    log_write(log, LEVEL_INFO, LOG_HERE, "stopped", NULL);
    zsys_shutdown();
    return exit_status(log, reason, reason != NULL, 0); /* only a removal has a reason */
}

static int recover(options_t *options)
{
    zsys_handler_set(NULL); /* CZMQ's handler would let the command continue after Ctrl-C */
    signal(SIGPIPE, SIG_IGN);
    zsys_set_io_threads(LIMIT_PEER_IO_THREADS);
    memory_shell_configure(options_memory_limit(options, options_read_file).budget_bytes);
    raise_descriptor_limit();
    int code = recover_shell_run(options);
    zsys_shutdown();
    return code;
}

int main(int argc, char **argv)
{
    exhaustion_init();
    if (argc == 1 && strcmp(argv[0], BACKUP_IO_NAME) == 0) {
        return backup_io_main();
    }
    hash_set_random_key();
    options_t options = {0};
    log_t *log = NULL;
    int code = options_load(argc, argv, environ, &options, &log);
    if (code < 0 && options.action == OPTIONS_PRINT_WIRING) {
        wiring_print(stdout);
        code = 0;
    } else if (code < 0 && options.action == OPTIONS_HEALTH) {
        code = health_socket_query(stdout);
    } else if (code < 0 && options.action == OPTIONS_CHECK_CONFIG) {
        code = check_config_run(&options, log);
    } else if (code < 0 && (options.action == OPTIONS_RESTORE || options.action == OPTIONS_RESET)) {
        code = restore_shell_run(&options);
    } else if (code < 0 && options.action == OPTIONS_RECOVER) {
        code = recover(&options);
    } else if (code < 0) {
        code = serve(argv, &options, log);
    }
    fatal_exit_soon(code); /* closing a log file can hang with its disk */
    log_close(&log);
    alarm(0);
    options_deinit(&options);
    return code;
}
