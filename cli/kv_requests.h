/* kv_requests: the requests of get, put and del from their flags and arguments, for the commands
 * themselves and for the lines of a transaction. */
#pragma once

#include "base/slice.h"
#include "cli/cli.h"

/* The flags of the three commands. */
extern const flag_def_t kv_get_flags[];
extern const flag_def_t kv_put_flags[];
extern const flag_def_t kv_del_flags[];

/* 0: *request_p is the caller's (…__free_unpacked). Otherwise an exit code; the error is printed. */
int kv_range_request(cli_t *cli, const flags_t *flags, const strings_t *args,
                     Etcdserverpb__RangeRequest **request_p) __attribute__((warn_unused_result));
int kv_put_request(cli_t *cli, const flags_t *flags, const strings_t *args,
                   Etcdserverpb__PutRequest **request_p) __attribute__((warn_unused_result));
int kv_del_request(cli_t *cli, const flags_t *flags, const strings_t *args,
                   Etcdserverpb__DeleteRangeRequest **request_p)
    __attribute__((warn_unused_result));

/* Bytes that protobuf-c can free. */
ProtobufCBinaryData kv_bytes(const void *data, size_t size);
/* The first key that begins with `prefix`. Keys are never empty. */
ProtobufCBinaryData kv_prefix_start(const char *prefix);
/* The end of the range of all keys that begin with `prefix`; "\0" when there is none. */
ProtobufCBinaryData kv_prefix_end(const char *prefix);

/* A transaction's operation that borrows `range`. */
Etcdserverpb__RequestOp kv_range_op(Etcdserverpb__RangeRequest *range);
/* The first key that a transaction's operation has read, or NULL. */
const Mvccpb__KeyValue *kv_txn_key(const Etcdserverpb__TxnResponse *txn, size_t index);

/* These two borrow the bytes. */
static inline slice_t kv_slice(ProtobufCBinaryData bytes)
{
    return slice(bytes.data, bytes.len);
}

static inline ProtobufCBinaryData kv_borrow(slice_t bytes)
{
    return (ProtobufCBinaryData){.len = bytes.len, .data = (uint8_t *)(uintptr_t)bytes.data};
}
