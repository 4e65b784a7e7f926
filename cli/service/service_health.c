#include "cli/service/service_health.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>

#include "base/text/go_value.h"
#include "cli/service/service_process.h"
#include "base/time/time_units.h"

/* Selects the check. An empty --health-http or --health-tcp is an error, so that an unset variable in a script does not
 * turn the check off. */
static int select_check(service_health_t *self, cli_t *cli)
{
    bool is_http = flags_changed(&cli->flags, "health-http");
    bool is_tcp = flags_changed(&cli->flags, "health-tcp");
    if (is_http + is_tcp + (self->command[0] != '\0') > 1) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "use only one of --health, --health-http and --health-tcp");
    }
    if (!is_http && !is_tcp) {
        self->name = self->command[0] ? "health command" : NULL;
        return EXIT_DONE;
    }
    const char *flag = is_http ? "health-http" : "health-tcp";
    const char *text = flags_string(&cli->flags, flag);
    http_probe_target_t target;
    const char *invalid =
        is_http ? http_probe_parse_url(text, &target) : http_probe_parse_address(text, &target);
    if (invalid) {
        return cli_fail(cli, EXIT_BAD_ARGS, "--%s is invalid: %s", flag, invalid);
    }
    char *error = NULL;
    self->name = is_http ? "HTTP health check" : "TCP health check";
    self->probe = service_probe_new(&target, is_http, self->timeout_ms, &error);
    int code = error ? cli_fail(cli, EXIT_ERROR, "--%s: %s", flag, error) : EXIT_DONE;
    free(error);
    return code;
}

int service_health_init(service_health_t *self, cli_t *cli)
{
    const flags_t *flags = &cli->flags;
    int64_t interval_ms = flags_duration_ns(flags, "health-interval") / NS_PER_MS;
    *self = (service_health_t){.command = flags_string(flags, "health"),
                               .interval_ms = interval_ms,
                               .timeout_ms = flags_duration_ns(flags, "health-timeout") / NS_PER_MS,
                               .retries = flags_int(flags, "health-retries")};
    if (interval_ms < 1) {
        return cli_fail(cli, EXIT_BAD_ARGS, "--health-interval must be at least 1ms");
    }
    if (self->timeout_ms < 1) {
        return cli_fail(cli, EXIT_BAD_ARGS, "--health-timeout must be at least 1ms");
    }
    if (self->retries < 1) {
        return cli_fail(cli, EXIT_BAD_ARGS, "--health-retries must be at least 1, not %" PRId64,
                        self->retries);
    }
    return select_check(self, cli);
}

/* Counts a failure. The caller has stored the reason. */
static service_health_verdict_t fail(service_health_t *self)
{
    return ++self->failures >= self->retries ? SERVICE_HEALTH_BAD : SERVICE_HEALTH_NOTHING;
}

static service_health_verdict_t verdict_of(service_health_t *self, int status)
{
    int code = service_process_code(status);
    if (self->is_late) {
        char limit[GO_DURATION_BYTES];
        go_format_duration(self->timeout_ms * NS_PER_MS, limit);
        snprintf(self->failure, sizeof self->failure, "timed out after %s", limit);
    } else if (code != 0) {
        snprintf(self->failure, sizeof self->failure, "exit status %d", code);
    } else {
        self->failures = 0;
        return SERVICE_HEALTH_GOOD;
    }
    return fail(self);
}

static service_health_verdict_t turn_probe(service_health_t *self, int64_t now_ms)
{
    service_health_verdict_t verdict = SERVICE_HEALTH_NOTHING;
    const char *failure = service_probe_take_result(self->probe);
    if (failure) {
        self->is_probing = false;
        snprintf(self->failure, sizeof self->failure, "%s", failure);
        self->failures = failure[0] ? self->failures : 0;
        verdict = failure[0] ? fail(self) : SERVICE_HEALTH_GOOD;
    }
    if (!self->is_probing && now_ms >= self->due_ms) {
        self->due_ms = now_ms + self->interval_ms;
        self->is_probing = true;
        service_probe_start(self->probe);
    }
    return verdict;
}

service_health_verdict_t service_health_turn(service_health_t *self, const sigset_t *mask,
                                             int64_t now_ms)
{
    if (self->probe) {
        return turn_probe(self, now_ms);
    }
    service_health_verdict_t verdict = SERVICE_HEALTH_NOTHING;
    int status = 0;
    if (self->check > 0 && waitpid(self->check, &status, WNOHANG) == self->check) {
        self->check = 0;
        verdict = verdict_of(self, status);
    }
    if (self->check > 0 && now_ms >= self->late_ms && !self->is_late) {
        self->is_late = true;
        kill(-self->check, SIGKILL);
    }
    if (self->command[0] && self->check == 0 && now_ms >= self->due_ms) {
        self->due_ms = now_ms + self->interval_ms;
        self->late_ms = now_ms + self->timeout_ms;
        self->is_late = false;
        self->check = service_process_check(self->command, mask);
        if (self->check < 0) {
            snprintf(self->failure, sizeof self->failure, "%s", strerror(errno));
            self->check = 0;
            verdict = fail(self);
        }
    }
    return verdict;
}

int64_t service_health_wait_ms(const service_health_t *self, int64_t now_ms)
{
    bool has_check = self->command[0] || self->probe;
    if (!has_check || self->is_probing || (self->check && self->is_late)) {
        return INT64_MAX; /* wait for SIGCHLD */
    }
    int64_t next_ms = self->check ? self->late_ms : self->due_ms;
    return next_ms > now_ms ? next_ms - now_ms : 1;
}

void service_health_end(service_health_t *self)
{
    if (self->check > 0) {
        kill(-self->check, SIGKILL);
        (void)waitpid(self->check, NULL, 0);
        self->check = 0;
    }
    service_probe_destroy(&self->probe);
}
