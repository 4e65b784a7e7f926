/* fleet_pasts: who has gone lately, as it is read from the log, until a fleet recalls it. Keeps the texts, which the
 * log lends. Pure; one owner. */
#pragma once

#include "messages/fleet.h"

/* Zero-initialised is empty and ready. */
typedef struct {
    fleet_past_t *items; /* their texts are those of fleet_pasts_items */
    size_t n, capacity;
    buf_t texts;
} fleet_pasts_t;

/* Copies name and value. */
void fleet_pasts_add(fleet_pasts_t *self, const fleet_past_t *past);
/* All of them, `n`, for one fleet or directory to recall. */
fleet_past_t *fleet_pasts_items(fleet_pasts_t *self);
/* Empty and ready again. */
void fleet_pasts_deinit(fleet_pasts_t *self);
