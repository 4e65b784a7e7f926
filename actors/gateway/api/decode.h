/* decode: the API's requests from untrusted bytes. Pure.
 * Flat requests (no message inside) are read straight off the wire: nothing is allocated, slices
 * point into the input, later fields win as protobuf wants it. Txn goes through protobuf-c into an
 * arena with a cap, after base/encoding/scan.h has bounded its depth and its number of fields. */
#pragma once

#include <etcd/rpc.pb-c.h>

#include "actors/gateway/api/methods.h"
#include "base/slice.h"
#include "messages/limits.h"
#include "messages/raft_log/restore_request.h"
#include "messages/zmq/native_event.h"
#include "store/mvcc/mvcc.h"

enum { DECODE_MALFORMED = 1, DECODE_TOO_LARGE = 2 };

/* Enums are kept as they came: which numbers exist is validation's business. */
typedef struct {
    slice_t key, range_end;
    int64_t limit, revision;
    int32_t sort_order, sort_target;
    bool serializable, keys_only, count_only;
    int64_t min_mod_revision, max_mod_revision, min_create_revision, max_create_revision;
} range_request_t;

typedef struct {
    slice_t key, value;
    int64_t lease;
    bool prev_kv, ignore_value, ignore_lease;
} put_request_t;

typedef struct {
    slice_t key, range_end;
    bool prev_kv;
} delete_range_request_t;

typedef struct {
    int64_t ttl_s, id;
    bool has_fixed_deadline;
} lease_grant_request_t;

typedef struct {
    int64_t id;
    bool keys;
} lease_request_t; /* LeaseRevoke, LeaseKeepAlive, LeaseTimeToLive */

typedef struct {
    int32_t action, type;
    int64_t member_id; /* bits of an unsigned number */
} alarm_request_t;

typedef struct {
    int32_t action;
    slice_t version;
} downgrade_request_t;

typedef struct {
    slice_t key, range_end;
    int64_t start_revision, watch_id;
    uint32_t filters; /* bit set of 1 << FilterType */
    bool progress_notify, prev_kv, fragment;
} watch_create_request_t;

typedef struct {
    slice_t subscription;
    int64_t min_revision;
    uint64_t cluster_id;
    bool serializable;
} snapshot_request_t; /* Native/Snapshot */

typedef struct {
    slice_t subscription;
    native_position_t after, through;
    bool has_through;
    uint64_t cluster_id;
    uint64_t since_ms;
    uint64_t removed_ms;
} events_request_t; /* Native/Events */

typedef struct {
    int64_t lease, revision;
} report_request_t; /* Native/Report */

typedef struct {
    slice_t service;
    int64_t revision;
    uint64_t wait_ms; /* below 2^32 */
} applied_request_t;  /* Native/Applied, without the ranges that have changed */

typedef struct {
    uint64_t limit;
    bool only_this_member;
} top_request_t; /* Native/Top */

typedef struct {
    slice_t name; /* Unlock: the key */
    int64_t lease;
    slice_t value; /* Campaign */
} lock_request_t;  /* Lock, Unlock, Campaign, Leader, Observe */

typedef struct {
    bool is_given;
    slice_t key;
    int64_t revision, lease;
    slice_t value;  /* Proclaim */
} leader_request_t; /* Proclaim, Resign */

typedef enum {
    WATCH_REQUEST_NONE,
    WATCH_REQUEST_CREATE,
    WATCH_REQUEST_CANCEL,
    WATCH_REQUEST_PROGRESS
} watch_request_type_t;

typedef struct {
    watch_request_type_t type;
    watch_create_request_t create;
    int64_t cancel_id;
} watch_request_t;

typedef struct {
    uint64_t id;
    slice_t urls[LIMIT_URLS];
    size_t url_count; /* above LIMIT_URLS: only the first ones are there */
    bool is_learner;
} member_request_t; /* MemberAdd: no id; MemberUpdate */

/* What requests of the Auth service hold, by field number; no data = it is missing. */
typedef struct {
    slice_t fields[5];
} auth_request_t;

typedef struct {
    slice_t user, signing_request, curve_key;
    uint64_t lifetime_s;
} credential_request_t; /* Native/CredentialCreate */

/* A Txn and the arena it lives in. If it came in unusual form (canon.h) it has been rewritten. */
typedef struct txn txn_t;

/* A request message: as it came, and what its method's decoder has made of it. */
typedef struct {
    bytes_t *message; /* what the slices point into: a handler that keeps them takes it */
    union {
        range_request_t range;
        put_request_t put;
        delete_range_request_t delete_range;
        txn_t *txn; /* the handler's to destroy */
        lease_grant_request_t lease_grant;
        lease_request_t lease;
        alarm_request_t alarm;
        downgrade_request_t downgrade;
        watch_request_t watch;
        snapshot_request_t snapshot;
        events_request_t events;
        report_request_t report;
        applied_request_t applied;
        top_request_t top;
        member_request_t member;
        bool is_linearizable; /* MemberList */
        uint64_t number;      /* MemberRemove, MemberPromote, MoveLeader, HashKV */
        slice_t service;      /* of the health service */
        lock_request_t lock;
        leader_request_t leader;
        restore_request_t restore;
        auth_request_t auth;
        credential_request_t credential;
    };
} request_t;

/* The decoders that methods.h names: 0 or a DECODE_*. TOO_LARGE comes from decode_txn alone: too deep, too many fields,
 * too much memory. Only the decoder's own part of *out is written. As in protobuf everywhere, unknown fields, and known
 * ones of another wire type, are skipped. */
#define X(id, service, name, type, needs, decoder, ...) int decoder(slice_t in, request_t *out);
API_METHODS(X)
#undef X

/* Returns true if a request may name this service. */
bool decode_is_service(slice_t name);

/* The same request, once from a Txn and once for the store. Slices are borrowed. */
void range_from_pb(range_request_t *out, const Etcdserverpb__RangeRequest *pb);
void range_to_mvcc(mvcc_range_t *out, const range_request_t *request);

void txn_destroy(txn_t **self_p);
const Etcdserverpb__TxnRequest *txn_request(const txn_t *self);
size_t txn_held_bytes(const txn_t *self);
/* Its bytes in plain form, as long as it and the bytes it was decoded from live. */
slice_t txn_plain(const txn_t *self);
