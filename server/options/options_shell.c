#include "server/options/options_shell.h"

#include <inttypes.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/file_shell.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/version.h"
#include "server/options/cgroup.h"
#include "server/options/gateway_count.h"
#include "server/log/notify_shell.h"

char *options_read_file(const char *path, buf_t *content)
{
    file_result_t result = file_read(path, LIMIT_CONFIG_FILE_BYTES, 0, content);
    if (result.failure == FILE_TOO_LARGE) {
        return xasprintf("larger than %u bytes", LIMIT_CONFIG_FILE_BYTES);
    }
    const char *step = result.failure == FILE_CANNOT_OPEN ? "open" : "read";
    return result.failure ? xasprintf("%s: %s", step, file_problem(result)) : NULL;
}

static void print_help(void (*print)(buf_t *out))
{
    buf_t text = {0};
    print(&text);
    fwrite(text.data, 1, text.len, stdout);
    buf_deinit(&text);
}

static void print_version(void)
{
    printf("quorald Version: %s\n", QUORAL_VERSION);
    printf("etcd Version: %s\n", API_VERSION);
    printf("Git SHA: %s\n", QUORAL_GIT_SHA);
}

static void write_notes(const options_t *options, log_t *log)
{
    for (size_t i = 0; i < options->note_count; i++) {
        const option_note_t *note = &options->notes[i];
        log_write(log, note->level, LOG_HERE, note->text,
                  LOG_FIELDS(log_json(NULL, slice_str(note->fields))));
    }
}

static int fail(const options_t *options, const char *error)
{
    log_t *log = log_open_default();
    write_notes(options, log);
    if (error) {
        log_write(log, LEVEL_FATAL, LOG_HERE, error, NULL);
    }
    log_close(&log);
    return 1;
}

memory_limit_t options_memory_limit(const options_t *options, options_read_t read_file)
{
    struct rlimit data = {.rlim_cur = RLIM_INFINITY};
    (void)getrlimit(RLIMIT_DATA, &data);
    return memory_limit_choose((memory_sources_t){
        .machine = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE),
        .cgroup = cgroup_memory_bytes(read_file),
        .ulimit = data.rlim_cur,
        .flag = options->memory_bytes ? options->memory_bytes : UINT64_MAX});
}

void options_log_memory_limit(const options_t *options, memory_limit_t limit, log_t *log)
{
    const char *warning = NULL;
    if (limit.budget_bytes > limit.bytes) {
        warning = "the memory limit is below the smallest budget, so load can exhaust it";
    } else if (options->memory_bytes > limit.bytes) {
        warning = "--memory-budget-bytes exceeds the available memory; using a smaller budget";
    }
    log_write(log, warning ? LEVEL_WARN : LEVEL_INFO, LOG_HERE,
              warning ? warning : "set the memory budget",
              LOG_FIELDS(log_u64("memory-budget-bytes", limit.budget_bytes),
                         log_text("source", limit.source)));
}

/* Returns the memory limit, from which other defaults follow. */
static uint64_t derive_memory(options_t *options, log_t *log)
{
    memory_limit_t limit = options_memory_limit(options, options_read_file);
    options_log_memory_limit(options, limit, log);
    options->budget_bytes = limit.budget_bytes;
    return limit.bytes;
}

/* The response to a delete of one key must always fit. */
size_t options_default_response_bytes(const options_t *options, uint64_t memory)
{
    size_t bytes = memory_limit_response_bytes(memory);
    size_t least = options->max_request_bytes + LIMIT_REQUEST_OVERHEAD_BYTES;
    return bytes > least ? bytes : least;
}

static void derive_response_bytes(options_t *options, uint64_t memory, log_t *log)
{
    options->derives_response_bytes = true;
    options->max_response_bytes = options_default_response_bytes(options, memory);
    log_write(log, LEVEL_INFO, LOG_HERE, "derived --max-response-bytes from the memory limit",
              LOG_FIELDS(log_u64("memory-bytes", memory),
                         log_u64("max-response-bytes", options->max_response_bytes)));
}

static uint64_t available_cores(void)
{
    cpu_set_t allowed; /* too small for a machine with more than 1,024 cores */
    uint64_t cores = sched_getaffinity(0, sizeof allowed, &allowed) == 0
                         ? (uint64_t)CPU_COUNT(&allowed)
                         : (uint64_t)sysconf(_SC_NPROCESSORS_ONLN);
    uint64_t quota = cgroup_cpu_cores(options_read_file);
    return quota < cores ? quota : cores;
}

/* The member raises its limit on open files to the hard limit. */
static void derive_gateways(options_t *options, uint64_t memory, log_t *log)
{
    struct rlimit files = {.rlim_max = RLIM_INFINITY};
    (void)getrlimit(RLIMIT_NOFILE, &files);
    uint64_t cores = available_cores();
    options->gateways = gateway_count_default(cores, memory, files.rlim_max);
    log_write(log, LEVEL_INFO, LOG_HERE, "derived --gateways from the available resources",
              LOG_FIELDS(log_u64("cpu-cores", cores), log_u64("gateways", options->gateways)));
}

int options_load(int argc, char *const *argv, char *const *environment, options_t *options,
                 log_t **log_p)
{
    char *message = NULL;
    *log_p = NULL;
    if (gethostname(options->host_name, sizeof options->host_name - 1) != 0) {
        options->host_name[0] = '\0';
    }
    int code = options_parse(argc, argv, environment, options_read_file, options, &message);
    if (code == 2) {
        fputs(message, stderr);
        notify_status(getenv("NOTIFY_SOCKET"), slice(message, strcspn(message, "\n")));
        free(message);
        return 2;
    }
    if (code != 0) {
        return fail(options, NULL);
    }
    switch (options->action) {
    case OPTIONS_HELP: print_help(flags_print_help); return 0;
    case OPTIONS_HELP_ALL: print_help(flags_print_help_all); return 0;
    case OPTIONS_VERSION: print_version(); return 0;
    case OPTIONS_RESTORE: /* root must not create the member's log files */
    case OPTIONS_RESET:
    case OPTIONS_RECOVER:
    case OPTIONS_PRINT_WIRING:
    case OPTIONS_HEALTH: return -1;
    case OPTIONS_CHECK_CONFIG:
        *log_p = log_open_default();
        write_notes(options, *log_p);
        return -1;
    case OPTIONS_RUN: break;
    }
    char *error = log_open(&options->log, log_p);
    if (error) {
        char *text = xasprintf("cannot open the log: %s", error);
        code = fail(options, text);
        free(text);
        free(error);
        return code;
    }
    write_notes(options, *log_p);
    uint64_t memory = derive_memory(options, *log_p);
    if (options->max_response_bytes == 0) {
        derive_response_bytes(options, memory, *log_p);
    }
    if (options->gateways == 0) {
        derive_gateways(options, memory, *log_p);
    }
    return -1;
}
