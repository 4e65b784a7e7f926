#include "net/tls/tls_pair_shell.h"

#include <errno.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "net/dial_shell.h"

enum { TEXT_BYTES = 65536 };

static bool is_transient(ssize_t len)
{
    return len < 0 && (errno == EAGAIN || errno == EINTR);
}

static void drop(buf_t *self, size_t len)
{
    if (len == self->len) {
        buf_deinit(self); /* an idle connection keeps no buffer */
    } else {
        memmove(self->data, self->data + len, self->len - len);
        self->len -= len;
    }
}

/* ---- to the local socket ---- */

static bool flush_inward(tls_pair_t *self)
{
    ssize_t len = self->inward.len && self->inner >= 0
                      ? send(self->inner, self->inward.data, self->inward.len, MSG_NOSIGNAL)
                      : 0;
    if (len < 0) {
        return is_transient(len);
    }
    drop(&self->inward, (size_t)len);
    return true;
}

static bool deliver(tls_pair_t *self, slice_t text)
{
    ssize_t len = self->inward.len == 0 && self->inner >= 0
                      ? send(self->inner, text.data, text.len, MSG_NOSIGNAL)
                      : 0;
    if (len < 0 && !is_transient(len)) {
        return false;
    }
    text = slice_skip(text, len > 0 ? (size_t)len : 0);
    buf_append(&self->inward, text.data, text.len);
    return true;
}

static bool decrypt(tls_pair_t *self, slice_t bytes, tls_pair_scratch_t *scratch)
{
    tls_session_t *tls = self->outer.tls;
    size_t len = 0;
    bool is_alive = true;
    tls_session_receive(tls, bytes);
    while ((len = tls_session_read(tls, scratch->text, sizeof scratch->text)) > 0) {
        is_alive = is_alive && deliver(self, slice(scratch->text, len));
    }
    return is_alive && tls_session_state(tls) == TLS_OPEN &&
           !stream_has_too_much_output(&self->outer);
}

static bool forward_inward(tls_pair_t *self, tls_pair_scratch_t *scratch)
{
    ssize_t len = recv(self->outer.fd, scratch->bytes, sizeof scratch->bytes, 0);
    slice_t bytes = slice(scratch->bytes, len > 0 ? (size_t)len : 0);
    if (len <= 0) {
        return is_transient(len);
    }
    return self->outer.tls ? decrypt(self, bytes, scratch) : deliver(self, bytes);
}

/* ---- to the remote peer ---- */

static bool record_result(tls_pair_t *self, stream_result_t result)
{
    self->is_outer_blocked = result == STREAM_BLOCKED;
    if (self->is_outer_blocked) {
        dial_grow_send_buffer(self->outer.fd);
    }
    return result != STREAM_BROKEN;
}

static bool flush_outward(tls_pair_t *self)
{
    size_t taken = 0;
    stream_result_t result = self->outward.len
                                 ? stream_write(&self->outer, buf_slice(&self->outward), &taken)
                                 : stream_flush(&self->outer);
    drop(&self->outward, taken);
    return record_result(self, result);
}

static bool forward_outward(tls_pair_t *self, tls_pair_scratch_t *scratch)
{
    size_t taken = 0;
    ssize_t len = recv(self->inner, scratch->bytes, TEXT_BYTES, 0);
    if (len <= 0) {
        return is_transient(len);
    }
    slice_t text = slice(scratch->bytes, (size_t)len);
    stream_result_t result = stream_write(&self->outer, text, &taken);
    text = slice_skip(text, taken);
    buf_append(&self->outward, text.data, text.len);
    return record_result(self, result);
}

/* ---- public functions ---- */

/* Detects a hang-up on a socket that is not being read because the other socket is blocked. */
static bool has_hung_up(uint32_t events, uint32_t wanted)
{
    return (events & (EPOLLHUP | EPOLLERR)) && !(wanted & EPOLLIN);
}

bool tls_pair_outer(tls_pair_t *self, uint32_t events, tls_pair_scratch_t *scratch)
{
    uint32_t wanted = tls_pair_outer_events(self);
    if (has_hung_up(events, wanted) || ((events & EPOLLOUT) && !flush_outward(self))) {
        return false;
    }
    if (!(wanted & EPOLLIN) || !(events & ~(uint32_t)EPOLLOUT)) {
        return true;
    }
    /* Reading may have made TLS produce output, such as an alert or a key update. */
    return forward_inward(self, scratch) && (self->is_outer_blocked || flush_outward(self));
}

bool tls_pair_inner(tls_pair_t *self, uint32_t events, tls_pair_scratch_t *scratch)
{
    uint32_t wanted = tls_pair_inner_events(self);
    if (has_hung_up(events, wanted) || ((events & EPOLLOUT) && !flush_inward(self))) {
        return false;
    }
    return !(wanted & EPOLLIN) || !(events & ~(uint32_t)EPOLLOUT) || forward_outward(self, scratch);
}

uint32_t tls_pair_outer_events(const tls_pair_t *self)
{
    return (self->inward.len ? 0u : EPOLLIN) | (self->is_outer_blocked ? EPOLLOUT : 0u);
}

uint32_t tls_pair_inner_events(const tls_pair_t *self)
{
    return (self->is_outer_blocked ? 0u : EPOLLIN) | (self->inward.len ? EPOLLOUT : 0u);
}

void tls_pair_close(tls_pair_t *self, tls_pair_scratch_t *scratch)
{
    if (self->inner >= 0) {
        close(self->inner);
        self->inner = -1;
    }
    if (self->outer.fd >= 0) {
        stream_close(&self->outer, scratch->bytes, sizeof scratch->bytes);
        self->outer.fd = -1;
    }
    buf_deinit(&self->inward);
    buf_deinit(&self->outward);
}
