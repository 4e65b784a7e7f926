#include "actors/gateway/discovery/dns_budget.h"

#include "base/containers/table.h"
#include "messages/limits.h"
#include "base/time/time_units.h"
#include "messages/services/address.h"

enum { V4_BYTES = 4, V4_NETWORK_BYTES = 3, V6_NETWORK_BYTES = 8 };

static size_t bucket_of(const dns_budget_t *self, slice_t address)
{
    size_t len = address.len == V4_BYTES ? V4_NETWORK_BYTES : V6_NETWORK_BYTES;
    return hash_u64(hash_slice(slice(address.data, len)) ^ self->seed) % DNS_BUDGETS;
}

static uint32_t second_of(uint64_t now_us)
{
    return (uint32_t)(now_us / US_PER_S);
}

size_t dns_budget_left(const dns_budget_t *self, slice_t address, uint64_t now_us)
{
    size_t i = bucket_of(self, address);
    /* A loopback source address cannot be forged from outside, because networks do not forward it. */
    if (address_is_loopback(address) || self->spent[i].second != second_of(now_us)) {
        return LIMIT_DNS_UDP_BYTES_PER_S;
    }
    size_t spent = self->spent[i].bytes;
    return spent < LIMIT_DNS_UDP_BYTES_PER_S ? LIMIT_DNS_UDP_BYTES_PER_S - spent : 0;
}

void dns_budget_spend(dns_budget_t *self, slice_t address, size_t bytes, uint64_t now_us)
{
    size_t i = bucket_of(self, address);
    if (self->spent[i].second != second_of(now_us)) {
        self->spent[i].second = second_of(now_us);
        self->spent[i].bytes = 0;
    }
    self->spent[i].bytes += (uint32_t)bytes;
}
