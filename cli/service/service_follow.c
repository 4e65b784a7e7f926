#include "cli/service/service_follow.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/text/go_quote.h"
#include "base/text/go_value.h"

/* Creates the pipe. Any process of the same user can open it through /proc. */
static bool make_pipe(service_follow_t *self)
{
    int fds[2];
    if (pipe2(fds, O_CLOEXEC | O_NONBLOCK) != 0) {
        return false;
    }
    self->read_fd = fds[0];
    self->write_fd = fds[1];
    char path[64];
    snprintf(path, sizeof path, "/proc/%d/fd/%d", (int)getpid(), self->write_fd);
    return fcntl(self->read_fd, F_SETOWN, getpid()) == 0 &&
           fcntl(self->read_fd, F_SETFL, O_NONBLOCK | O_ASYNC) == 0 &&
           setenv("QUORAL_APPLIED", path, 1) == 0;
}

int service_follow_begin(service_follow_t *self, cli_t *cli, quoral_client_t *client)
{
    const strings_t *prefixes = flags_strings(&cli->flags, "follow");
    *self = (service_follow_t){.read_fd = -1, .write_fd = -1};
    if (prefixes->n > SERVICE_FOLLOW_MAX) {
        return cli_fail(cli, EXIT_BAD_ARGS, "--follow has %zu prefixes, but the maximum is %d",
                        prefixes->n, SERVICE_FOLLOW_MAX);
    }
    for (size_t i = 0; i < prefixes->n; i++) {
        quoral_cache_t *cache = quoral_cache_new(client, quoral_str(prefixes->items[i]), NULL);
        if (!cache) {
            return cli_fail(cli, EXIT_BAD_ARGS, "--follow: %s", quoral_error());
        }
        self->caches[self->count++] = cache;
    }
    return self->count == 0 || make_pipe(self)
               ? EXIT_DONE
               : cli_fail(cli, EXIT_ERROR, "--follow: cannot create a pipe: %s", strerror(errno));
}

bool service_follow_is_loaded(const service_follow_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        if (quoral_cache_revision(self->caches[i]) == 0) {
            return false;
        }
    }
    return true;
}

void service_follow_plan(service_follow_t *self, quoral_service_plan_t *plan)
{
    plan->follows = self->caches;
    plan->follows_n = self->count;
    plan->applies_itself = self->count > 0;
}

/* Handles a complete line. Empty lines are ignored. */
static void take_line(service_follow_t *self, cli_t *cli, quoral_service_t *service)
{
    int64_t revision = 0;
    self->line[self->line_len] = '\0';
    if (self->line_len && (go_parse_int(self->line, 10, &revision) || revision < 1)) {
        char *quoted = go_quoted(self->line, self->line_len);
        fprintf(cli->err,
                "Warning: the program wrote %s to QUORAL_APPLIED, which is not a revision number\n",
                quoted);
        free(quoted);
    } else if (self->line_len) {
        quoral_service_applied(service, revision);
    }
    self->line_len = 0;
}

/* Warns about a line without a newline. It cannot be used yet, because more digits may follow. */
static void warn_unfinished(service_follow_t *self, cli_t *cli)
{
    char *quoted = go_quoted(self->line, self->line_len);
    fprintf(cli->err,
            "Warning: the program wrote %s to QUORAL_APPLIED without a newline, so it has not "
            "taken effect yet\n",
            quoted);
    free(quoted);
    self->has_warned = true;
}

void service_follow_read(service_follow_t *self, cli_t *cli, quoral_service_t *service)
{
    char block[4096];
    size_t before = self->line_len;
    ssize_t got = 0;
    while (self->count && (got = read(self->read_fd, block, sizeof block)) > 0) {
        for (ssize_t i = 0; i < got; i++) {
            if (block[i] == '\n') {
                take_line(self, cli, service);
            } else if (self->line_len < sizeof self->line - 1) {
                self->line[self->line_len++] = block[i];
            }
        }
    }
    if (before > 0 && self->line_len == before && !self->has_warned) {
        warn_unfinished(self, cli);
    }
}

void service_follow_end(service_follow_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        quoral_cache_destroy(&self->caches[i]);
    }
    if (self->read_fd >= 0) {
        close(self->read_fd);
        close(self->write_fd);
    }
    self->count = 0;
    self->read_fd = -1;
}
