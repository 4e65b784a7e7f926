#include "net/acceptor_shell.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "messages/limits.h"
#include "net/epoll_shell.h"

enum { PAUSE_US = 100000 };

acceptor_t acceptor(int epoll)
{
    return (acceptor_t){.epoll = epoll, .resume_us = UINT64_MAX};
}

void acceptor_add(acceptor_t *self, int source, int fd, const void *context)
{
    listener_t *listener = xcalloc(1, sizeof *listener);
    *listener =
        (listener_t){.source = source, .fd = fd, .context = context, .next = self->listeners};
    self->listeners = listener;
    fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) | O_NONBLOCK);
    epoll_watch(self->epoll, EPOLL_CTL_ADD, listener->fd, EPOLLIN, listener);
}

void acceptor_remove(acceptor_t *self, const void *context)
{
    for (listener_t **link = &self->listeners; *link;) {
        listener_t *listener = *link;
        if (listener->context == context) {
            *link = listener->next;
            epoll_watch(self->epoll, EPOLL_CTL_DEL, listener->fd, 0, listener);
            close(listener->fd);
            free(listener);
        } else {
            link = &listener->next;
        }
    }
}

static void set_paused(acceptor_t *self, bool is_paused, uint64_t now_us)
{
    self->resume_us = is_paused ? now_us + PAUSE_US : UINT64_MAX;
    for (listener_t *listener = self->listeners; listener; listener = listener->next) {
        epoll_watch(self->epoll, EPOLL_CTL_MOD, listener->fd, is_paused ? 0 : EPOLLIN, listener);
    }
}

int acceptor_next(acceptor_t *self, const listener_t *listener, uint64_t now_us)
{
    int fd = -1;
    int left = LIMIT_ACCEPT_BURST;
    do { /* ECONNABORTED: the client has gone, or admission control has rejected it. */
        fd = accept4(listener->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    } while (fd < 0 && errno == ECONNABORTED && --left > 0);
    if (fd < 0 && (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM)) {
        set_paused(self, true, now_us);
    }
    return fd;
}

void acceptor_pause(acceptor_t *self, uint64_t now_us)
{
    set_paused(self, true, now_us);
}

void acceptor_tick(acceptor_t *self, uint64_t now_us)
{
    if (self->resume_us <= now_us) {
        set_paused(self, false, now_us);
    }
}

void acceptor_close(acceptor_t *self)
{
    while (self->listeners) {
        listener_t *listener = self->listeners;
        self->listeners = listener->next;
        close(listener->fd);
        free(listener);
    }
    self->resume_us = UINT64_MAX;
}
