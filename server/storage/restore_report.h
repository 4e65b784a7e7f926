/* restore_report: tells the operator which credentials a restored cluster accepts. Pure. */
#pragma once

#include "messages/raft_log/credential.h"
#include "server/storage/revocations.h"

/* Appends the line that stands for a credential in a list. */
void restore_report_line(const credential_t *credential, slice_t user, buf_t *out);
/* Appends lines of text about a freshly imported store. `secret` is NULL without --secret. Returns 0 or < 0. */
int restore_report_credentials(const kv_reader_t *store, const cluster_secret_t *secret,
                               const revocations_t *omitted, uint64_t now_s, buf_t *out)
    __attribute__((warn_unused_result));
