/* dns_budget: how much one network gets by UDP in a second. Pure.
 * Addresses of UDP may be forged: then the answers, which are longer than the questions, go to somebody who has not
 * asked. Above the budget there is only the advice to ask by TCP, which is no longer than the question. */
#pragma once

#include "base/slice.h"

enum { DNS_BUDGETS = 4096 };

typedef struct {
    uint64_t seed; /* which networks share a budget, nobody can choose */
    struct {
        uint32_t second, bytes;
    } spent[DNS_BUDGETS];
} dns_budget_t;

/* address: 4 bytes, of which the last one is the host's own business, or 16, of which the second half is: who floods a
 * network may forge all of its addresses. False: it has got enough. This machine never has. */
bool dns_budget_allows(const dns_budget_t *self, slice_t address, uint64_t now_us);
void dns_budget_spend(dns_budget_t *self, slice_t address, size_t bytes, uint64_t now_us);
