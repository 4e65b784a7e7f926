/* log_mark: identifies a position in a Raft log by its content. Pure.
 *
 * Index and term identify an entry only while no disk forgets a vote (Raft paper, 5.3, Log Matching). After a disk was
 * rolled back, a term can have a second leader, and two logs can differ where their terms agree.
 *
 * This folder defines the content of the log: entries (entry.h), and the operations (operations.h) and memberships
 * (configuration.h) in them. Any later version may replay an entry, so an encoding never changes its meaning, and a new
 * operation needs a feature level. */
#pragma once

#include "messages/raft_log/entry.h"

/* Describes the last entry with a timestamp at or before a position. Other entries cannot tell two logs apart: no-ops
 * all look alike, and each founder encodes the first entry itself. */
typedef struct {
    uint64_t time_ms; /* 0: the fingerprint is unknown */
    uint64_t checksum;
} log_fingerprint_t;

typedef struct {
    uint64_t index, term; /* index 0: no mark, as from versions that send none */
    log_fingerprint_t fingerprint;
} log_mark_t;

/* Returns the mark of an entry, given the fingerprint of the position before it. */
log_mark_t log_mark_of(const entry_t *entry, log_fingerprint_t before);
/* Returns true if no log can contain both marks. What is unknown contradicts nothing. */
bool log_marks_contradict(log_mark_t a, log_mark_t b);
