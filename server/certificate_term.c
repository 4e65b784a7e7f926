#include "server/certificate_term.h"

enum { DAY_S = 24 * 60 * 60, EARLY_S = 14 * DAY_S, PART = 5 };

bool certificate_term_is_due(const certificate_term_t *self, int64_t now_s)
{
    int64_t part_s = (self->until_s - self->from_s) / PART;
    return now_s >= self->until_s - (part_s < EARLY_S ? part_s : EARLY_S);
}

bool certificate_term_is_news(certificate_term_t *self, int64_t now_s)
{
    bool is_silent = self->said_s == 0 || now_s - self->said_s >= DAY_S;
    if (!is_silent || !certificate_term_is_due(self, now_s)) {
        return false;
    }
    bool was_over = self->said_s == 0 && now_s > self->until_s; /* which is said where it is used */
    self->said_s = now_s;
    return !was_over;
}
