#include "net/tls/tls_relay_jobs_shell.h"

#include <stdlib.h>
#include <unistd.h>

#include "base/text/go_quote.h"
#include "base/text/host_port.h"
#include "base/xalloc.h"
#include "net/dial_shell.h"

/* ---- dialing ---- */

static void run_dial(background_job_t *job)
{
    relay_dial_t *self = (relay_dial_t *)job;
    self->fd = dial(self->host, self->port, self->timeout_us, &self->error);
}

static void destroy_dial(background_job_t *job)
{
    relay_dial_t *self = (relay_dial_t *)job;
    if (self->fd >= 0) {
        close(self->fd);
    }
    free(self->host);
    free(self->port);
    free(self->error);
    free(self);
}

background_job_t *relay_dial_new(const char *host, const char *port, uint64_t timeout_us, void *tag)
{
    relay_dial_t *self = xcalloc(1, sizeof *self);
    *self = (relay_dial_t){.job = {.run = run_dial, .destroy = destroy_dial},
                           .host = xstrdup(host),
                           .port = xstrdup(port),
                           .timeout_us = timeout_us,
                           .tag = tag,
                           .fd = -1};
    return &self->job;
}

/* ---- name lookups ---- */

/* Returns etcd's error text, which formats the list as Go does. */
static char *explain(const relay_lookup_t *self, const char *reason)
{
    buf_t text = {0};
    buf_text(&text, "tls: ");
    buf_go_quoted(&text, slice_str(self->host));
    buf_text(&text, " does not match any of DNSNames ");
    buf_go_quoted_list(&text, self->names);
    if (*reason) {
        buf_printf(&text, " (%s)", reason);
    }
    return buf_take_text(&text);
}

static void run_lookup(background_job_t *job)
{
    relay_lookup_t *self = (relay_lookup_t *)job;
    char *reason = dial_check_source_address(self->names, self->host);
    self->error = reason ? explain(self, reason) : NULL;
    free(reason);
}

static void destroy_lookup(background_job_t *job)
{
    relay_lookup_t *self = (relay_lookup_t *)job;
    tls_handshake_result_deinit(&self->connection);
    free(self->host);
    free(self->names);
    free(self->error);
    free(self);
}

background_job_t *relay_lookup_new(tls_handshake_result_t *connection, const char *host,
                                   const char *names)
{
    relay_lookup_t *self = xcalloc(1, sizeof *self);
    *self = (relay_lookup_t){.job = {.run = run_lookup, .destroy = destroy_lookup},
                             .connection = *connection,
                             .host = xstrdup(host),
                             .names = xstrdup(names)};
    *connection = (tls_handshake_result_t){.stream = {.fd = -1}};
    return &self->job;
}

relay_lookup_t *relay_lookup_of(background_job_t *job)
{
    return job->run == run_lookup ? (relay_lookup_t *)job : NULL;
}

char *relay_host_of(const char *address)
{
    slice_t host = host_port_parse(slice_str(address)).host;
    return xstrndup(host.data, host.len);
}
