/* wiring_carries: checks a message against the kinds that the wiring table lists for its edge. */
#pragma once

#include "actors/runtime/wiring.h"

static inline bool wiring_carries(const wiring_edge_t *edge, msg_kind_t kind)
{
    for (size_t i = 0; i < WIRING_KINDS_MAX && edge->kinds[i] != MSG_CREDIT; i++) {
        if (edge->kinds[i] == kind) {
            return true;
        }
    }
    return false;
}
