/* export_rows: writes everything other than the key history as rows of etcd's database. Pure. */
#pragma once

#include <membership.pb-c.h>

#include "store/etcd/bolt_write.h"
#include "store/etcd/rows.h"
#include "store/mvcc/mvcc_read.h"

/* Returns 0 or < 0. On success, the caller frees the configuration. */
int export_read_members(const kv_reader_t *reader, Quoral__Configuration **members_p)
    __attribute__((warn_unused_result));
/* Writes the buckets that precede ETCD_KEY. Returns 0 or < 0. */
int export_before_keys(bolt_writer_t *writer, const kv_reader_t *reader)
    __attribute__((warn_unused_result));
/* Writes one row of ETCD_LEASE. */
void export_lease(bolt_writer_t *writer, const mvcc_lease_t *lease);
/* Writes the buckets that follow ETCD_LEASE. Returns 0 or < 0. */
int export_after_leases(bolt_writer_t *writer, const kv_reader_t *reader, const mvcc_head_t *head)
    __attribute__((warn_unused_result));
