/* join_verdicts: the leader's decisions on applications, kept until each applicant asks again. Pure; embedded in the
 * peer core. A verdict belongs to the exact bytes of its application, so a changed one never gets an old verdict. */
#pragma once

#include "messages/actor/application.h"
#include "messages/limits.h"

typedef struct {
    msg_application_t decision; /* unused if its application is NULL */
    uint64_t stored_us;
} stored_verdict_t;

typedef struct {
    stored_verdict_t items[LIMIT_MEMBERS];
} join_verdicts_t; /* zero-initialized is empty */

void join_verdicts_deinit(join_verdicts_t *self);
/* Takes the content of `decision`. If the table is full, the oldest verdict is dropped. */
void join_verdicts_put(join_verdicts_t *self, msg_application_t *decision, uint64_t now_us);
/* Removes and returns the verdict on this application, or 0 if there is no recent one. The caller frees *reason_p,
 * which may be NULL. */
int join_verdicts_take(join_verdicts_t *self, slice_t application, uint64_t now_us,
                       char **reason_p);
