/* printer: answers in the five output formats, byte for byte as etcdctl writes them.
 * A printer is embedded in its owner; it borrows its streams and the answers. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "etcd/rpc.pb-c.h"

typedef struct printer_ops printer_ops_t;

typedef struct printer {
    const printer_ops_t *ops;
    const char *format; /* "simple", … */
    bool hex;
    bool value_only; /* get --print-value-only */
    FILE *out;
    FILE *err;
    int write_error; /* errno of the last flush that failed; stdio keeps only that one did */
} printer_t;

/* What a watch channel yields; etcdctl prints this instead of the message it came in. */
typedef struct watch_view {
    const Etcdserverpb__ResponseHeader *header; /* NULL: empty */
    Mvccpb__Event **events;
    size_t events_n;
    int64_t compact_revision;
    bool canceled;
    const char *cancel_reason;
} watch_view_t;

typedef struct endpoint_health {
    const char *endpoint;
    bool healthy;
    const char *took;
    const char *error; /* "": none */
} endpoint_health_t;

typedef struct endpoint_status {
    const char *endpoint;
    const Etcdserverpb__StatusResponse *status;
    const char *product_version; /* NULL: it is not Quoral */
    uint64_t product_quota;      /* the true one; 0: none */
} endpoint_status_t;

typedef struct endpoint_hashkv {
    const char *endpoint;
    const Etcdserverpb__HashKVResponse *hash;
} endpoint_hashkv_t;

/* Of a database of etcd as a file. */
typedef struct file_summary {
    uint32_t hash;
    int64_t revision;
    uint64_t keys, bytes;
    const char *version;
} file_summary_t;

typedef struct file_hashkv {
    uint32_t hash;
    int64_t revision, compacted;
} file_hashkv_t;

/* What was done to a member. The answers to removing, updating and promoting one have the fields of
 * MemberListResponse, so that type reads them all. */
typedef struct member_change {
    const char *done; /* "removed from", … */
    uint64_t id;
    const Etcdserverpb__MemberListResponse *answer;
} member_change_t;

typedef struct auth_view auth_view_t; /* cli/print/auth_view.h */

/* NULL: the format has no such output. */
struct printer_ops {
    void (*range)(printer_t *self, const Etcdserverpb__RangeResponse *answer);
    void (*put)(printer_t *self, const Etcdserverpb__PutResponse *answer);
    void (*del)(printer_t *self, const Etcdserverpb__DeleteRangeResponse *answer);
    void (*txn)(printer_t *self, const Etcdserverpb__TxnResponse *answer);
    void (*watch)(printer_t *self, const watch_view_t *view);
    void (*lease_grant)(printer_t *self, const Etcdserverpb__LeaseGrantResponse *answer);
    void (*lease_revoke)(printer_t *self, int64_t id,
                         const Etcdserverpb__LeaseRevokeResponse *answer);
    void (*lease_keep_alive)(printer_t *self, const Etcdserverpb__LeaseKeepAliveResponse *answer);
    void (*lease_time_to_live)(printer_t *self, const Etcdserverpb__LeaseTimeToLiveResponse *answer,
                               bool keys);
    void (*leases)(printer_t *self, const Etcdserverpb__LeaseLeasesResponse *answer);
    void (*members)(printer_t *self, const Etcdserverpb__MemberListResponse *answer);
    void (*member_add)(printer_t *self, const Etcdserverpb__MemberAddResponse *answer);
    void (*member_change)(printer_t *self, const member_change_t *change);
    void (*move_leader)(printer_t *self, uint64_t from, uint64_t to,
                        const Etcdserverpb__MoveLeaderResponse *answer);
    /* Without a header when they have been disarmed. */
    void (*alarms)(printer_t *self, const Etcdserverpb__AlarmResponse *answer);
    void (*auth)(printer_t *self, const auth_view_t *view);
    void (*health)(printer_t *self, const endpoint_health_t *items, size_t n);
    void (*status)(printer_t *self, const endpoint_status_t *items, size_t n);
    void (*hashkv)(printer_t *self, const endpoint_hashkv_t *items, size_t n);
    void (*file_summary)(printer_t *self, const file_summary_t *file);
    void (*file_hashkv)(printer_t *self, const file_hashkv_t *hash);
};

extern const printer_ops_t printer_simple;
extern const printer_ops_t printer_fields;
extern const printer_ops_t printer_json;
extern const printer_ops_t printer_protobuf;
extern const printer_ops_t printer_table;

/* false: there is no such format. */
bool printer_init(printer_t *self, const char *format, bool hex, FILE *out, FILE *err);

/* Prints with the operation of that name. The exit code: 0, or 4 with an error on stderr when the
 * format cannot do it. Flushes the output. */
#define PRINT(printer, operation, ...)                                                             \
    ((printer)->ops->operation == NULL                                                             \
         ? printer_refuse_all_but((printer), (const bool[]){printer_fields.operation != NULL,      \
                                                            printer_json.operation != NULL,        \
                                                            printer_protobuf.operation != NULL,    \
                                                            printer_simple.operation != NULL,      \
                                                            printer_table.operation != NULL})      \
         : ((printer)->ops->operation((printer), __VA_ARGS__), printer_flush(printer)))
int printer_refuse(printer_t *self);
/* The same, with the formats that can, in the order of their names. */
int printer_refuse_all_but(printer_t *self, const bool can[]);
int printer_flush(printer_t *self);

/* "NOSPACE"; the number of one that is not known. */
enum { PRINTER_ALARM_BYTES = 12 };
const char *printer_alarm_name(int32_t alarm, char buffer[PRINTER_ALARM_BYTES]);

/* Rows of text; cells are owned. */
typedef struct cells {
    const char *const *titles;
    size_t columns;
    char **items; /* rows * columns */
    size_t rows;
} cells_t;

/* Shared by simple and table. */
cells_t printer_member_cells(const Etcdserverpb__MemberListResponse *answer);
cells_t printer_health_cells(const endpoint_health_t *items, size_t n);
/* `with_product`: what members of Quoral say beyond etcd's API as well, if there are some. */
cells_t printer_status_cells(const endpoint_status_t *items, size_t n, bool with_product);
cells_t printer_hashkv_cells(const endpoint_hashkv_t *items, size_t n);
cells_t printer_file_summary_cells(const file_summary_t *file);
cells_t printer_file_hashkv_cells(const file_hashkv_t *hash);
/* "20 kB", as github.com/dustin/go-humanize writes sizes; yours. */
char *printer_size(uint64_t bytes);
/* The caller frees the result. */
char *printer_join(char *const *items, size_t n, const char *separator);
void cells_deinit(cells_t *self);
