#include "actors/support/peer/ping_check.h"

enum {
    PINGS_WITHOUT_PONG = 3,
    US_PER_BYTE = 16, /* the slowest link that is assumed at first: 500 kbit/s */
    SLOWDOWN_MAX = 6
};

void ping_check_restart(ping_check_t *self)
{
    *self = (ping_check_t){.slowdown = self->slowdown};
}

void ping_check_count_bytes(ping_check_t *self, size_t bytes)
{
    self->bytes_after += bytes;
}

void ping_check_on_sent(ping_check_t *self, uint64_t now_us)
{
    if (!self->is_waiting) {
        self->is_waiting = true;
        self->sent_us = now_us;
        self->bytes_ahead = self->bytes_after;
        self->bytes_after = 0;
    }
}

void ping_check_on_ping(ping_check_t *self)
{
    self->pings += self->pings < PINGS_WITHOUT_PONG;
}

bool ping_check_on_pong(ping_check_t *self, uint64_t sent_us)
{
    self->pings = 0;
    if (!self->is_waiting || sent_us < self->sent_us) {
        return false;
    }
    self->is_waiting = false;
    return true;
}

bool ping_check_has_failed(ping_check_t *self, uint64_t timeout_us, uint64_t now_us)
{
    uint64_t transfer_us = (self->bytes_ahead * US_PER_BYTE) << self->slowdown;
    if (!self->is_waiting || self->pings < PINGS_WITHOUT_PONG ||
        now_us - self->sent_us < timeout_us + transfer_us) {
        return false;
    }
    self->slowdown += transfer_us > timeout_us && self->slowdown < SLOWDOWN_MAX;
    return true;
}
