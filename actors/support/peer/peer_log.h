/* peer_log: etcd's log lines about connections and membership. Scripts wait for these lines, so their messages and
 * field names must stay exactly as they are in etcd. Pure. */
#pragma once

#include "actors/support/peer/peer.h"
#include "actors/support/peer/roster.h"
#include "messages/peer/peer_codec.h"

/* Scripts take this line as proof that the cluster still accepts the member. Log it only after a PONG. */
void peer_log_established(const peer_cfg_t *cfg, uint64_t member, outbox_t *out);
void peer_log_lost(const peer_cfg_t *cfg, uint64_t member, const char *reason, outbox_t *out);
/* Logs the differences between two committed configurations. `before` is empty at startup. */
void peer_log_membership(const peer_cfg_t *cfg, const roster_t *before, const roster_t *after,
                         outbox_t *out);
/* Logs why a frame with this header is refused, if etcd has a line for that reason. */
void peer_log_refusal(const peer_cfg_t *cfg, const roster_t *committed, const peer_header_t *header,
                      outbox_t *out);
