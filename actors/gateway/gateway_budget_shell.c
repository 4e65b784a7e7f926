/* Limits the unsent bytes of an HTTP/2 connection, in its output buffer and in the kernel (TCP_NOTSENT_LOWAT).
 *
 * A small response queues behind all of them, so a slow link needs few. A fast link needs enough to stay busy until the
 * gateway's next turn. The budget therefore doubles when the link has run dry or drains the budget at once, and shrinks
 * to what the link sends in 10 ms. Bytes in flight do not count, so a long round trip costs no throughput. */
#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include "actors/gateway/gateway_private_shell.h"

enum {
    BUDGET_BYTES_MIN = 32 << 10,
    BUDGET_BYTES_MAX = 2 << 20,
    SHORT_WAIT_US = 1000,
    TARGET_DELAY_US = 10000
};

/* Also starts a new measurement of the link's speed. */
static void set_budget(client_t *client, size_t bytes, uint64_t now_us)
{
    client->sample_us = now_us;
    client->sample_bytes = 0;
    if (bytes == client->budget_bytes || bytes > BUDGET_BYTES_MAX) {
        return;
    }
    int kernel_bytes = (int)bytes / 2;
    client->budget_bytes = bytes;
    /* Fails on unix sockets, whose buffers are small and fast anyway. */
    client->stream.limits_unsent = setsockopt(client->stream.fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT,
                                              &kernel_bytes, sizeof kernel_bytes) == 0;
}

static bool has_kernel_sent_all(const client_t *client)
{
    int unsent_bytes = 0;
    return !client->stream.limits_unsent ||
           ioctl(client->stream.fd, SIOCOUTQNSD, &unsent_bytes) < 0 || unsent_bytes == 0;
}

static void shrink_to_link(client_t *client, uint64_t now_us)
{
    uint64_t wanted =
        (uint64_t)client->sample_bytes * TARGET_DELAY_US / (now_us - client->sample_us);
    size_t bytes = client->budget_bytes;
    while (bytes > BUDGET_BYTES_MIN && bytes / 2 >= wanted) {
        bytes /= 2;
    }
    set_budget(client, bytes, now_us);
}

void gateway_budget_begin(client_t *client, uint64_t now_us)
{
    set_budget(client, BUDGET_BYTES_MIN, now_us);
}

size_t gateway_budget_output(const client_t *client, const memory_budget_t *memory)
{
    if (client->blocked_us) {
        return 1; /* one frame, so that the connection notices a socket that never takes it */
    }
    if (memory_is_tight(memory)) {
        return BUDGET_BYTES_MIN / 2;
    }
    return client->budget_bytes < LIMIT_OUTPUT_BYTES ? client->budget_bytes : LIMIT_OUTPUT_BYTES;
}

void gateway_budget_written(client_t *client, size_t bytes, uint64_t now_us)
{
    client->sample_bytes += bytes;
    if (bytes < BUDGET_BYTES_MIN / 2 || client->budget_bytes == 0) {
        return; /* small responses cost no system call here */
    }
    if (!client->blocked_us && has_kernel_sent_all(client)) {
        bool is_tight = bytes > client->budget_bytes / 2;
        set_budget(client, (is_tight ? 2 : 1) * client->budget_bytes, now_us);
    } else if (now_us - client->sample_us > TARGET_DELAY_US) {
        shrink_to_link(client, now_us);
    }
}

void gateway_budget_writable(client_t *client, uint64_t now_us)
{
    if (!client->blocked_us) {
        return;
    }
    bool was_short = now_us - client->blocked_us < SHORT_WAIT_US;
    client->blocked_us = now_us; /* in case the next write fills the socket again */
    if (client->stream.limits_unsent && (was_short || has_kernel_sent_all(client))) {
        set_budget(client, 2 * client->budget_bytes, now_us);
    }
}
