#include "cli/commands/leases/renewer.h"

#include "base/time/clock_shell.h"
#include "cli/leader.h"
#include "base/time/time_units.h"

enum { RECONNECT_MS = 500, RENEWALS = 3 /* per TTL */ };

int64_t renewer_now_ms(void)
{
    return (int64_t)(clock_boot_us() / 1000);
}

static void on_message(void *arg, const uint8_t *message, size_t size)
{
    renewer_t *self = arg;
    Etcdserverpb__LeaseKeepAliveResponse *answer =
        etcdserverpb__lease_keep_alive_response__unpack(NULL, size, message);
    if (answer != NULL && answer->id == self->id) {
        self->waiting = false;
        self->gone = answer->ttl <= 0;
        int64_t now = renewer_now_ms();
        if (!self->gone) {
            self->ttl_ms = answer->ttl * MS_PER_S;
            self->next_ms = now + self->ttl_ms / RENEWALS;
            self->deadline_ms = self->sent_ms + self->ttl_ms;
        }
        if (!self->gone && self->on_renewed != NULL) {
            self->on_renewed(self->arg, answer);
        }
    }
    etcdserverpb__lease_keep_alive_response__free_unpacked(answer, NULL);
}

static void on_done(void *arg, const grpc_status_t *status)
{
    renewer_t *self = arg;
    self->stream = NULL;
    /* A renewal that is due sooner is not postponed, because a short lease has no time to spare. */
    int64_t retry_ms = renewer_now_ms() + RECONNECT_MS;
    self->next_ms = self->waiting || retry_ms < self->next_ms ? retry_ms : self->next_ms;
    self->waiting = false;
    if (self->on_broken != NULL) {
        self->on_broken(self->arg, status);
    }
}

void renewer_check_stall(renewer_t *self)
{
    int64_t window_ms = self->ttl_ms - self->ttl_ms / RENEWALS - self->margin_ms;
    uint64_t stall_us = client_stall_step(
        &self->stalls, clock_boot_us(), (uint64_t)(self->deadline_ms - self->margin_ms) * US_PER_MS,
        (uint64_t)window_ms * US_PER_MS);
    if (stall_us && !self->gone) {
        fprintf(
            self->err,
            "Warning: this process was stalled for %.1f s (paused, or short of CPU or memory), so "
            "it could not renew its lease in time; avoid such stalls, or raise the TTL of %lld s\n",
            (double)stall_us / US_PER_S, (long long)(self->ttl_ms / MS_PER_S));
    }
}

void renewer_excuse(renewer_t *self)
{
    client_stall_excuse(&self->stalls, clock_boot_us());
}

void renewer_tick(renewer_t *self)
{
    renewer_check_stall(self);
    if (self->waiting || self->gone || renewer_now_ms() < self->next_ms) {
        return;
    }
    if (self->stream == NULL) {
        leader_seek_for_stream(self->client);
        renewer_excuse(self);
        self->stream = grpc_client_start(
            self->client, &(grpc_stream_cfg_t){.path = "/etcdserverpb.Lease/LeaseKeepAlive",
                                               .timeout_ms = GRPC_NO_TIMEOUT,
                                               .is_resumable = true,
                                               .require_leader = self->require_leader,
                                               .on_message = on_message,
                                               .on_done = on_done,
                                               .arg = self});
    }
    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    request.id = self->id;
    self->sent_ms = renewer_now_ms();
    grpc_stream_send_message(self->stream, &request.base);
    self->waiting = true;
}

int64_t renewer_due_ms(const renewer_t *self)
{
    bool is_next = !self->waiting && self->next_ms < self->deadline_ms;
    return is_next ? self->next_ms : self->deadline_ms;
}

void renewer_stop(renewer_t *self)
{
    if (self->stream != NULL) {
        grpc_stream_cancel(self->stream);
        self->stream = NULL;
    }
    self->waiting = false;
}
