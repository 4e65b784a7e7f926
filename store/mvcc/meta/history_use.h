/* history_use: stores a history_use_t and a history_positions_t (messages/raft_log/history.h), each in a row. Earlier
 * versions ignore the rows that they do not know, and leave them outdated. Pure; functions return 0 or < 0. */
#pragma once

#include "messages/raft_log/history.h"
#include "store/mvcc/mvcc_read.h"
#include "store/mvcc/write/mvcc_write.h"

/* Sets *out to zeros if the store has no such row. */
int history_use_read(const kv_reader_t *reader, history_use_t *out)
    __attribute__((warn_unused_result));
/* Writes the row as part of the open entry. */
int history_use_write(mvcc_t *mvcc, const history_use_t *self) __attribute__((warn_unused_result));

/* Sets *out to zeros if the store has no such row. */
int history_positions_read(const kv_reader_t *reader, history_positions_t *out)
    __attribute__((warn_unused_result));
/* Writes the row as part of the open entry. */
int history_positions_write(mvcc_t *mvcc, const history_positions_t *self)
    __attribute__((warn_unused_result));
