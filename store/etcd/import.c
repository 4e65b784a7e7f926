#include "store/etcd/import.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/encoding/crc32c.h"
#include "base/text/go_quote.h"
#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/limits.h"
#include "messages/zmq/native_event.h"
#include "messages/version.h"
#include "store/etcd/description.h"
#include "store/etcd/history.h"
#include "store/etcd/import_locks.h"
#include "store/mvcc/meta/mvcc_alarm.h"
#include "store/mvcc/auth/auth_rows.h"
#include "store/mvcc/write/mvcc_load.h"
#include "store/mvcc/meta/restore_id.h"
#include "store/mvcc/meta/capacity.h"

/* Leaves enough revisions for a billion writes per second for a century. */
enum { REVISION_MAX_BITS = 62 };
#define REVISION_MAX ((int64_t)1 << REVISION_MAX_BITS)

typedef struct etcd_import etcd_import_t;
typedef char *(*take_fn)(etcd_import_t *self, const backup_row_t *row);

struct etcd_import {
    const backup_chain_t *chain;
    take_fn take;
    const import_cfg_t *cfg;
    kv_t *kv;
    mvcc_t *mvcc;
    int64_t latest, latest_sub; /* the revision of the last row read */
    int64_t compacted;
    uint32_t checksum; /* of everything loaded so far */
    bool keeps_checkpoints;
    imported_t *out;
};

static char *store_error(const etcd_import_t *self, int rc)
{
    char *otherwise = xasprintf("the new store cannot be written (%d)", rc);
    char *error = xstrdup(kv_error_or(self->kv, otherwise));
    free(otherwise);
    return error;
}

/* ---- the restore id ---- */

/* The id is a checksum of what is loaded, not of the file: snapshots of the same data taken from two members get the
 * same id, and options that change the result change the id. Members restored by different versions compare their ids,
 * so what goes into the checksum, and its order, must never change. */
static void sum_number(etcd_import_t *self, uint64_t number)
{
    uint8_t bytes[sizeof number];
    write_be(bytes, number, sizeof bytes);
    self->checksum = crc32c(self->checksum, bytes, sizeof bytes);
}

static void sum_row(etcd_import_t *self, const backup_row_t *row)
{
    sum_number(self, row->key.len);
    sum_number(self, row->value.len);
    self->checksum = crc32c(self->checksum, row->key.data, row->key.len);
    self->checksum = crc32c(self->checksum, row->value.data, row->value.len);
}

static int write_restore_id(etcd_import_t *self)
{
    sum_number(self, (uint64_t)self->out->revision);
    sum_number(self, (uint64_t)self->out->compacted);
    self->out->restore_id = self->checksum ? self->checksum : 1; /* 0 means that there is none */
    return restore_id_write(self->mvcc, self->out->restore_id);
}

/* ---- rows of a bucket ---- */

static char *visit_row(void *context, const backup_row_t *row)
{
    etcd_import_t *self = context;
    return self->take(self, row);
}

static char *each_row(etcd_import_t *self, const char *bucket, take_fn take)
{
    self->take = take;
    return backup_chain_rows(self->chain, bucket, visit_row, self);
}

static char *row_error(const char *bucket, slice_t key, const char *what)
{
    char *quoted = go_quoted(key.data, key.len);
    char *error = xasprintf("%s in bucket %s, row %s", what, bucket, quoted);
    free(quoted);
    return error;
}

/* ---- history ---- */

static bool parse_change(slice_t wire, mvcc_load_change_t *change)
{
    native_kv_t kv;
    if (native_kv_read(wire, &kv) || kv.key.len == 0) {
        return false;
    }
    change->key = kv.key;
    change->value = kv.value;
    change->create_revision = kv.create_revision;
    change->version = kv.version;
    change->lease = kv.lease;
    return change->is_delete || (kv.create_revision >= 1 && kv.create_revision <= change->main &&
                                 kv.mod_revision == change->main && kv.version >= 1);
}

/* A key's lease may have ended between the wanted revision and the backup. The key then has a later change, unlike one
 * that had lost its lease before. The lease is granted again, so that the key expires instead of becoming permanent.
 * It may have had a fixed deadline, so it is overdue, and the key is gone before the cluster serves it. */
static char *revive_lease(etcd_import_t *self, slice_t later_change)
{
    enum { TTL_S = 1 };
    slice_t key = {0};
    int64_t granted = 0;
    int rc = etcd_key_of(later_change, &key) && key.len
                 ? mvcc_load_attach(self->mvcc, key, TTL_S, &granted)
                 : 0;
    if (granted) {
        self->out->leases++;
        sum_number(self, (uint64_t)granted);
    }
    return rc ? store_error(self, rc) : NULL;
}

static char *take_change(etcd_import_t *self, const backup_row_t *row)
{
    etcd_revision_t place;
    char *error = etcd_revision_check(row->key, &place);
    if (error) {
        return error;
    }
    /* A put and a tombstone with the same revision have different keys, so bbolt's ordering does not rule that out. */
    bool is_duplicate = place.main == self->latest && place.sub == self->latest_sub;
    self->latest = place.main;
    self->latest_sub = place.sub;
    if (self->cfg->revision && place.main > self->cfg->revision) {
        return revive_lease(self, row->value);
    }
    if (row->value.len == 0) { /* --bump-revision leaves an empty row */
        return NULL;
    }
    mvcc_load_change_t change = {
        .main = place.main, .sub = place.sub, .is_delete = place.is_delete};
    if (is_duplicate || place.main < 1 || place.main > REVISION_MAX || place.sub > LOAD_SUB_MAX ||
        !parse_change(row->value, &change)) {
        return row_error(ETCD_KEY, row->key, "malformed change");
    }
    sum_row(self, row);
    int rc = mvcc_load_change(self->mvcc, &change);
    return rc ? store_error(self, rc) : NULL;
}

/* ---- leases, users, roles, alarms ---- */

static char *written(etcd_import_t *self, int rc)
{
    rc = rc ? rc : mvcc_load_write(self->mvcc);
    return rc ? store_error(self, rc) : NULL;
}

/* Versions differ in which checkpoints they drop. A store without this checkpoint must get another restore
 * id, because its member would not clear it on renewal, and the lease could then expire early under another leader. */
static int take_checkpoint(etcd_import_t *self, int64_t id, int64_t remaining_s)
{
    sum_number(self, (uint64_t)remaining_s);
    return mvcc_lease_checkpoint(self->mvcc, id, LOAD_INDEX, &remaining_s);
}

static char *take_lease(etcd_import_t *self, const backup_row_t *row)
{
    wire_field_t field;
    slice_t rest = row->value;
    int64_t id = 0;
    int64_t ttl_s = 0;
    int64_t remaining_s = 0;
    uint64_t fixed_ms = 0;
    int rc = 0;
    while ((rc = wire_next(&rest, &field)) == 0) {
        id = field.number == PB_ETCD_LEASE_ID ? (int64_t)field.value : id;
        ttl_s = field.number == PB_ETCD_LEASE_TTL ? (int64_t)field.value : ttl_s;
        remaining_s =
            field.number == PB_ETCD_LEASE_REMAINING_TTL ? (int64_t)field.value : remaining_s;
        fixed_ms = field.number == PB_ETCD_LEASE_DEADLINE_MS ? field.value : fixed_ms;
    }
    if (rc != WIRE_END || id == 0 || row->key.len != sizeof id ||
        (int64_t)read_be(row->key.data, sizeof id) != id) {
        return row_error(ETCD_LEASE, row->key, "malformed lease");
    }
    ttl_s = ttl_s < 1 ? 1 : ttl_s > LIMIT_LEASE_TTL_S ? LIMIT_LEASE_TTL_S : ttl_s;
    self->out->leases++;
    sum_number(self, (uint64_t)id);
    sum_number(self, (uint64_t)ttl_s);
    if (fixed_ms) {
        sum_number(self, fixed_ms);
    }
    rc = mvcc_lease_grant_until(self->mvcc, id, ttl_s, fixed_ms);
    if (rc == 0 && self->keeps_checkpoints && remaining_s > 0 && remaining_s < ttl_s) {
        rc = take_checkpoint(self, id, remaining_s);
    }
    return written(self, rc);
}

/* Encodes the user into `out` only if it has one of the credentials. */
static void omit_credentials(const row_map_t *omitted, slice_t row, buf_t *out)
{
    auth_user_t user;
    const size_t count = auth_user_decode(row, &user) == 0 ? user.credential_count : 0;
    user.credential_count = 0;
    for (size_t i = 0; i < count; i++) {
        const credential_t credential = user.credentials[i];
        if (!row_map_find(omitted, slice(credential.tls_key, sizeof credential.tls_key))) {
            user.credentials[user.credential_count++] = credential;
        }
    }
    if (user.credential_count < count) {
        auth_user_encode(&user, out);
    }
    auth_user_deinit(&user);
}

static char *take_user(etcd_import_t *self, const backup_row_t *row)
{
    buf_t edited = {0};
    if (self->cfg->omitted_credentials) {
        omit_credentials(self->cfg->omitted_credentials, row->value, &edited);
    }
    const backup_row_t kept = {.key = row->key,
                               .value = edited.len ? buf_slice(&edited) : row->value};
    sum_row(self, &kept);
    int rc = mvcc_auth_put(self->mvcc, AUTH_USER, kept.key, kept.value);
    buf_deinit(&edited);
    return written(self, rc);
}

static char *take_role(etcd_import_t *self, const backup_row_t *row)
{
    sum_row(self, row);
    return written(self, mvcc_auth_put(self->mvcc, AUTH_ROLE, row->key, row->value));
}

static char *read_auth(void *context, const backup_row_t *row)
{
    auth_state_t *state = context;
    if (slice_equal(row->key, slice_str("authEnabled"))) {
        state->is_enabled = row->value.len == 1 && row->value.data[0] == 1;
    } else if (slice_equal(row->key, slice_str("authRevision")) &&
               row->value.len == sizeof state->revision) {
        state->revision = read_be(row->value.data, sizeof state->revision);
    }
    return NULL;
}

char *import_auth_state(const backup_chain_t *chain, auth_state_t *out)
{
    *out = (auth_state_t){0};
    return backup_chain_rows(chain, ETCD_AUTH, read_auth, out);
}

static char *take_auth(etcd_import_t *self)
{
    auth_state_t state;
    char *error = import_auth_state(self->chain, &state);
    if (error) {
        return error;
    }
    state.is_enabled = state.is_enabled && !self->cfg->disables_auth;
    self->out->has_auth = state.is_enabled;
    sum_number(self, state.is_enabled);
    sum_number(self, state.revision);
    error = written(self, mvcc_auth_set_state(self->mvcc, &state));
    error = error ? error : each_row(self, ETCD_AUTH_USERS, take_user);
    return error ? error : each_row(self, ETCD_AUTH_ROLES, take_role);
}

/* NOSPACE alarms are dropped, because the new members check their own disks. Other alarms concern the data, so they
 * stay until an operator clears them. */
static char *take_alarm(etcd_import_t *self, const backup_row_t *row)
{
    alarm_t alarm;
    if (alarm_parse(row->key, &alarm)) {
        return row_error(ETCD_ALARM, row->key, "malformed alarm");
    }
    if (alarm.type == ALARM_NOSPACE) {
        self->out->alarms_left_out++;
        return NULL;
    }
    sum_row(self, row);
    alarm.by_server = false;
    alarm_change_t news;
    alarm_types_t types = 0;
    return written(self, mvcc_alarm_raise(self->mvcc, &alarm, &news, &types));
}

/* ---- revisions ---- */

static char *read_compacted(etcd_import_t *self)
{
    int64_t wanted = self->cfg->revision;
    char *error = etcd_compacted(&self->chain->bolt, &self->compacted);
    self->compacted = self->chain->compacted ? self->chain->compacted : self->compacted;
    if (!error && wanted && wanted < self->compacted) {
        error = xasprintf("revision %" PRId64
                          " has been compacted: the file's history begins at %" PRId64,
                          wanted, self->compacted);
    }
    return error;
}

static char *set_revisions(etcd_import_t *self)
{
    imported_t *out = self->out;
    int64_t latest = self->latest > self->compacted ? self->latest : self->compacted;
    latest = latest < 1 ? 1 : latest;
    if (self->cfg->revision > latest) {
        return xasprintf("revision %" PRId64
                         " is a future revision: the file's history ends at %" PRId64,
                         self->cfg->revision, latest);
    }
    out->revision = self->cfg->revision ? self->cfg->revision : latest;
    latest = self->cfg->newest > latest ? self->cfg->newest : latest;
    if (latest > REVISION_MAX || self->cfg->bump > (uint64_t)(REVISION_MAX - latest)) {
        return xasprintf("the new revision would exceed %" PRId64, REVISION_MAX);
    }
    out->compacted = self->compacted;
    if (self->cfg->bump) {
        out->revision = out->compacted = latest + (int64_t)self->cfg->bump;
    } else if (self->cfg->clock_revision > latest) {
        out->revision = out->compacted = self->cfg->clock_revision;
    } else if (self->cfg->clock_revision) {
        return xasprintf("the new revision is derived from the time, and would not exceed the "
                         "backup's (%" PRId64 "): correct this machine's clock, or pass "
                         "--keep-revision and restart all clients",
                         latest);
    }
    return NULL;
}

/* ---- the whole database ---- */

/* An imported store gets the default quota, like any new cluster. */
static char *begin(etcd_import_t *self)
{
    mvcc_load_begin(self->mvcc);
    int rc = capacity_enable_default_quota(self->mvcc);
    rc = rc ? rc : mvcc_meta_put(self->mvcc, MVCC_META_MEMBERS, self->cfg->members);
    return written(self, rc);
}

static char *end(etcd_import_t *self)
{
    char *error = set_revisions(self);
    if (error) {
        return error;
    }
    int rc = write_restore_id(self);
    if (rc == 0 && self->cfg->clock_revision) {
        rc = import_end_locks(self->mvcc, self->kv, self->out->revision, self->out);
    }
    rc = rc ? rc : mvcc_load_end(self->mvcc, self->out->revision, self->out->compacted);
    self->out->keys = mvcc_keys(self->mvcc);
    return rc ? store_error(self, rc) : NULL;
}

char *import_chain(const backup_chain_t *chain, const import_cfg_t *cfg, kv_t *kv, imported_t *out)
{
    etcd_import_t self = {.chain = chain, .cfg = cfg, .kv = kv, .out = out};
    /* A lease may have been renewed since the backup, so its checkpoint is used only on request. Members before 0.22.0
     * also save the checkpoints that a newer leader has recorded by default. */
    self.keeps_checkpoints = cfg->keeps_checkpoints || description_keeps_checkpoints(&chain->bolt);
    *out = (imported_t){0};
    char *error = read_compacted(&self);
    if (error || mvcc_new(&self.mvcc, kv, &error)) {
        return error;
    }
    error = begin(&self);
    error = error ? error : take_auth(&self);
    error = error ? error : each_row(&self, ETCD_ALARM, take_alarm);
    error = error ? error : each_row(&self, ETCD_LEASE, take_lease);
    error = error ? error : each_row(&self, ETCD_KEY, take_change);
    error = error ? error : end(&self);
    mvcc_destroy(&self.mvcc);
    return error;
}
