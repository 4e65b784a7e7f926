/* rights: the keys that each user may read and write, compiled from the users and roles in the store.
 *
 * A rights_t is immutable once it is shared: a change to a user or role produces a new one, which shares the rest with
 * the old one. Threads therefore use it without a lock. The rules are etcd's: a user has the union of the permissions
 * of its roles, and there are no deny rules.
 *
 * mvcc_auth.h reads and writes the rows, and auth_rows.h decodes them. Each is compiled when it changes
 * (rights_read.c), so that a permission check does not read the store. */
#pragma once

#include <etcd/rpc.pb-c.h>

#include "base/memory/shared.h"
#include "messages/errors.h"
#include "messages/raft_log/credential.h"
#include "messages/raft_log/restore_request.h"
#include "store/mvcc/auth/denial.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "store/mvcc/mvcc.h"

typedef struct rights rights_t;

/* Compiles the rights that are stored in `reader`. Returns 0 and a shared rights_t in *out, which the caller releases,
 * or < 0 and NULL. */
int rights_read(const kv_reader_t *reader, shared_t **out) __attribute__((warn_unused_result));
/* These replace *rights_p with what rights_read would return after one change to the store. They compile only that
 * change, and invalidate the pointers that the caller has obtained through *rights_p. `row` is NULL for a deletion.
 * rights_set_row returns 0 or < 0. rights_set_state sets *rights_p to NULL if authentication is enabled or disabled. */
int rights_set_row(shared_t **rights_p, auth_kind_t kind, slice_t name, const slice_t *row)
    __attribute__((warn_unused_result));
void rights_set_state(shared_t **rights_p, auth_state_t state);
/* Offers rights to the readers of `kv`. Its writer calls this before it commits their rows. */
void rights_share(kv_t *kv, shared_t *rights);
/* Returns a new reference to the shared rights of this auth revision with authentication enabled, or NULL. */
shared_t *rights_find_shared(kv_t *kv, uint64_t revision);

typedef struct {
    size_t stored_bytes;   /* of the rows */
    size_t compiled_bytes; /* of a rights_t, without its credentials, whose number is limited */
} rights_size_t;
/* One change adds at most this much to compiled_bytes, plus the size of its request. */
enum { RIGHTS_CHANGE_BYTES = 128 };
/* Measures the users and roles in `reader`, even if authentication is disabled. Returns 0 or < 0. */
int rights_measure(const kv_reader_t *reader, rights_size_t *out)
    __attribute__((warn_unused_result));

/* Returns what rights_measure would, without reading the store, if authentication is enabled. */
rights_size_t rights_size(const rights_t *self);

/* Returns true if authentication is enabled. Otherwise every check passes, and no users are loaded. */
bool rights_auth_is_enabled(const rights_t *self);
/* Returns the auth revision, which counts the changes to users and roles. */
uint64_t rights_revision(const rights_t *self);

typedef struct {
    credential_t credential;
    slice_t user;
    char names[CREDENTIAL_NAMES][CREDENTIAL_NAME_SIZE];
} user_credential_t;
/* These three return NULL if there is no such credential. They also return expired ones. */
const user_credential_t *rights_find_credential(const rights_t *self, slice_t name);
const user_credential_t *rights_built_in_credential(const rights_t *self);
const user_credential_t *rights_credential_at(const rights_t *self, size_t index); /* by user */
size_t rights_credential_count(const rights_t *self);
/* Returns the earliest expiry time after `now_s`, or UINT64_MAX. */
uint64_t rights_next_expiry(const rights_t *self, uint64_t now_s);

/* The identity behind a request. All zero means that the client is not authenticated. */
typedef struct {
    slice_t user;
    uint64_t revision;  /* the auth revision at which the user was authenticated; 0 if anonymous */
    denial_t *denial;   /* receives the keys that a check denies; may be NULL */
    bool is_explaining; /* set only by rights.c: checks add to `denial` instead of failing */
} principal_t;

typedef enum { ACCESS_READ, ACCESS_WRITE } access_t;

/* ---- checks that return API_NONE or the reason for the denial ---- */
/* Checks one access to a key range, with range_end as the client sent it. Returns the first of API_USER_EMPTY,
 * API_AUTH_OLD_REVISION and API_PERMISSION_DENIED that applies. */
api_error_t rights_check(const rights_t *self, const principal_t *principal, access_t access,
                         const mvcc_interval_t *keys);
/* Requires the root role. Returns API_USER_EMPTY, API_USER_NOT_FOUND or API_PERMISSION_DENIED otherwise. */
api_error_t rights_check_root(const rights_t *self, const principal_t *principal);
/* Requires any authenticated user. Returns API_USER_EMPTY otherwise. */
api_error_t rights_check_authenticated(const rights_t *self, const principal_t *principal);
bool rights_has_role(const rights_t *self, slice_t user, slice_t role);
/* Returns the name of any one user that has the role, or false if there is none. */
bool rights_find_holder(const rights_t *self, slice_t role, slice_t *user);

/* ---- checks that return 0, an api_error_t, or < 0 if reading the store fails ---- */
/* Checks access to all keys attached to the lease. It reads at most one key per granted range, however many keys the
 * lease has. */
int rights_check_lease(const rights_t *self, const principal_t *principal, access_t access,
                       const kv_reader_t *reader, int64_t lease)
    __attribute__((warn_unused_result));
/* The same for all leases, in one pass instead of one search per lease. */
int rights_check_all_leases(const rights_t *self, const principal_t *principal, access_t access,
                            const kv_reader_t *reader) __attribute__((warn_unused_result));
/* Checks a put. If `reader` is NULL, the keys attached to the lease are not checked, which suits a preliminary
 * check. */
int rights_check_put(const rights_t *self, const principal_t *principal, const kv_reader_t *reader,
                     slice_t key, int64_t lease, bool prev_kv) __attribute__((warn_unused_result));
api_error_t rights_check_delete(const rights_t *self, const principal_t *principal,
                                const mvcc_interval_t *keys, bool prev_kv);
/* Checks a request that restores keys. Its response reveals whether keys were changed, so besides write access it needs
 * read access: to the whole prefix or, with only_changes, to the keys that it writes. */
int rights_check_restoration(const rights_t *self, const principal_t *principal,
                             const kv_reader_t *reader, const restore_request_t *restore)
    __attribute__((warn_unused_result));
/* Checks the comparisons and both branches of a transaction, including nested transactions. */
int rights_check_txn(const rights_t *self, const principal_t *principal, const kv_reader_t *reader,
                     const Etcdserverpb__TxnRequest *txn) __attribute__((warn_unused_result));
