/* loss_text: how verify and salvage describe keys, losses and log entries. Keys are user data, so they are always
 * quoted and escaped; values are never shown. Pure. */
#pragma once

#include "messages/raft_log/entry.h"
#include "store/mvcc/maintenance/mvcc_audit.h"

/* Each appends to `out`. */
void loss_text_loss(buf_t *out, const mvcc_loss_t *loss);
void loss_text_keys(buf_t *out, const mvcc_interval_t *keys);
/* What the entry would change: `put "a", delete "b"`. For a transaction, the writes of both branches. Returns false
 * and appends nothing for an entry that changes no keys, leases, users or roles. */
bool loss_text_entry(buf_t *out, const entry_t *entry);
