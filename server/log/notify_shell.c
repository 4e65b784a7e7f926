#include "server/log/notify_shell.h"

#include <errno.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/text/utf8.h"
#include "base/xalloc.h"

enum { STATUS_BYTES = 1024 }; /* systemd takes 4096 at a time */

static char *send_state(const char *address, const char *state, int flags)
{
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    if (!address || !*address) {
        return NULL;
    }
    size_t len = strlen(address);
    if ((*address != '/' && *address != '@') || len >= sizeof name.sun_path) {
        return xasprintf("%s is not a valid socket address", address);
    }
    memcpy(name.sun_path, address, len);
    if (*address == '@') {
        name.sun_path[0] = '\0';
    }
    socklen_t size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + len);
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return xasprintf("socket: %s", strerror(errno));
    }
    char *error = NULL;
    ssize_t sent = sendto(fd, state, strlen(state), MSG_NOSIGNAL | flags,
                          (const struct sockaddr *)&name, size);
    if (sent < 0) {
        error = xasprintf("%s: %s", address, strerror(errno));
    }
    close(fd);
    return error;
}

char *notify_send(const char *address, const char *state)
{
    return send_state(address, state, 0);
}

void notify_status(const char *address, slice_t text)
{
    buf_t state = {0};
    if (!address) {
        return;
    }
    text.len = text.len < STATUS_BYTES ? text.len : STATUS_BYTES;
    while (text.len > 0 && !utf8_is_valid(text)) { /* other texts are not shown at all */
        text.len--;
    }
    buf_text(&state, "STATUS=");
    buf_append(&state, text.data, text.len);
    char *told = buf_take_text(&state);
    free(send_state(address, told, MSG_DONTWAIT)); /* the log calls this, and must not block */
    free(told);
}
