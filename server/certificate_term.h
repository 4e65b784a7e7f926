/* certificate_term: whether the log has to say that a certificate runs out. Pure. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* In seconds since 1970. */
typedef struct {
    int64_t from_s, until_s; /* it is valid */
    int64_t said_s;          /* when the log was told last; 0: never */
} certificate_term_t;

/* Should there be another one? In the last fifth of its time, 14 days at most: a short one is renewed late, and in
 * time. */
bool certificate_term_is_due(const certificate_term_t *self, int64_t now_s);
/* Then once a day. */
bool certificate_term_is_news(certificate_term_t *self, int64_t now_s);
