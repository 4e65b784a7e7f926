/* application: the content of APPLICATION and VERDICT, which the peer actor and the replicator exchange for processes
 * that run with --join. Either may be lost, because applicants repeat their requests. Pure; owned by its message. */
#pragma once

#include "base/bytes.h"

typedef struct {
    bytes_t *application; /* an encoded quoral.JoinApplication, which peer has validated */
    int verdict;          /* VERDICT: a quoral.JoinReply.Verdict */
    char *reason;         /* VERDICT: for the applicant's log; or NULL */
} msg_application_t;
