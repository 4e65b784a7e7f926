/* Authorization in the applier. The gateway's permission check is repeated in log order, so a revoked permission
 * affects all later entries, identically on every member. An entry without a user was proposed by a member itself, or
 * admitted before authentication was enabled. */
#include <stdlib.h>

#include "actors/applier/applier_state.h"
#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/limits.h"
#include "messages/version.h"
#include "store/mvcc/auth/auth_rows.h"

int users_read(users_t *self, const kv_reader_t *reader, uint64_t index)
{
    int rc = mvcc_auth_state(reader, &self->state);
    shared_unref(&self->rights);
    self->changed = self->state.revision || self->state.is_enabled ? index : 0;
    return rc;
}

void users_deinit(users_t *self)
{
    for (size_t i = 0; i < self->token_count; i++) {
        bytes_unref(&self->tokens[i].user);
        bytes_unref(&self->tokens[i].letters);
    }
    free(self->tokens);
    self->tokens = NULL;
    self->token_count = 0;
    self->token_capacity = 0;
    shared_unref(&self->rights);
}

/* Truncates a user name or address at a UTF-8 character boundary, because it is stored with every change. */
static slice_t truncate_utf8(slice_t text)
{
    if (text.len > LIMIT_AUTHOR_BYTES) {
        text.len = LIMIT_AUTHOR_BYTES;
        while (text.len > 0 && (text.data[text.len] & 0xc0) == 0x80) {
            text.len--;
        }
    }
    return text;
}

void users_begin_entry(applier_t *self, const envelope_t *envelope)
{
    self->users.who = (principal_t){
        .user = envelope->user, .revision = envelope->auth_revision, .denial = &self->users.denial};
    self->users.denial.need = DENIAL_ROOT;
    self->users.is_own = envelope->origin == 0;
    if (envelope->user.len || envelope->address.len) {
        mvcc_entry_of(self->mvcc, &(mvcc_author_t){.user = truncate_utf8(envelope->user),
                                                   .address = truncate_utf8(envelope->address)});
    }
}

int users_rights(applier_t *self, const rights_t **rights)
{
    users_t *users = &self->users;
    int rc = users->rights ? 0 : rights_read(mvcc_reader(self->mvcc), &users->rights);
    *rights = rc ? NULL : shared_object(users->rights);
    return rc;
}

/* Only the applier knows which rows have changed. Gateways would have to compile all users and roles, and would never
 * keep up with a series of changes. */
int users_share_rights(applier_t *self, uint64_t since_index)
{
    if (self->users.changed <= since_index || self->restore.phase != RESTORE_SERVING) {
        return 0;
    }
    const rights_t *rights = NULL;
    int rc = users_rights(self, &rights);
    if (rc == 0) {
        rights_share(self->kv, self->users.rights);
    }
    return rc;
}

int users_check_credential(applier_t *self, const envelope_t *envelope)
{
    if (envelope->auth_revision == self->users.state.revision) {
        return 0;
    }
    const rights_t *rights = NULL;
    int rc = users_rights(self, &rights);
    return rc || rights_find_credential(rights, envelope->credential) ? rc : API_CREDENTIAL_REFUSED;
}

int users_check_put(applier_t *self, const op_put_t *put)
{
    const rights_t *rights = NULL;
    int rc = users_rights(self, &rights);
    return rc ? rc
              : rights_check_put(rights, &self->users.who, mvcc_reader(self->mvcc), put->key,
                                 put->lease, put->prev_kv);
}

int users_check_delete(applier_t *self, const mvcc_interval_t *keys, bool prev_kv)
{
    const rights_t *rights = NULL;
    int rc = users_rights(self, &rights);
    return rc ? rc : (int)rights_check_delete(rights, &self->users.who, keys, prev_kv);
}

int users_check_txn(applier_t *self, const Etcdserverpb__TxnRequest *txn)
{
    const rights_t *rights = NULL;
    int rc = users_rights(self, &rights);
    return rc ? rc : rights_check_txn(rights, &self->users.who, mvcc_reader(self->mvcc), txn);
}

int users_check_restoration(applier_t *self, const restore_request_t *restore)
{
    const rights_t *rights = NULL;
    int rc = users_rights(self, &rights);
    return rc ? rc
              : rights_check_restoration(rights, &self->users.who, mvcc_reader(self->mvcc),
                                         restore);
}

/* The leader's revocation of an expired lease needs no permission. */
int users_check_lease(applier_t *self, int64_t lease)
{
    const rights_t *rights = NULL;
    if (self->users.is_own) {
        return 0;
    }
    int rc = users_rights(self, &rights);
    return rc ? rc
              : rights_check_lease(rights, &self->users.who, ACCESS_WRITE, mvcc_reader(self->mvcc),
                                   lease);
}

int users_check_root(applier_t *self)
{
    const rights_t *rights = NULL;
    int rc = users_rights(self, &rights);
    return rc ? rc : (int)rights_check_root(rights, &self->users.who);
}

int users_check_named_root(applier_t *self)
{
    return self->users.who.user.len ? users_check_root(self) : 0;
}

void users_measure(const applier_t *self)
{
    uint64_t revision = self->users.state.revision;
    metrics_set(self->metrics, METRIC_AUTH_REVISION, revision ? revision : 1);
}

int users_changed(applier_t *self)
{
    users_t *users = &self->users;
    if (users->rights) {
        rights_set_state(&users->rights, users->state);
    }
    /* the entry that is being applied */
    users->changed = mvcc_current(self->mvcc)->applied_index + 1;
    users_measure(self);
    return mvcc_auth_set_state(self->mvcc, &users->state);
}

void users_note_tokens(applier_t *self, tokens_change_t change, slice_t user, slice_t letters)
{
    users_t *users = &self->users;
    users->tokens =
        xgrow(users->tokens, &users->token_capacity, users->token_count + 1, sizeof *users->tokens);
    users->tokens[users->token_count++] = (msg_tokens_t){
        .change = change,
        .index = mvcc_current(self->mvcc)->applied_index + 1,
        .user = user.len ? bytes_new(user.data, user.len) : NULL,
        .letters = letters.len ? bytes_new(letters.data, letters.len) : NULL,
    };
}

void users_send_token_changes(applier_t *self, outbox_t *out)
{
    users_t *users = &self->users;
    bool is_wanted = self->restore.phase == RESTORE_SERVING;
    unsigned gateways = outbox_gateway_count(out);
    for (size_t i = 0; i < users->token_count; i++) {
        msg_tokens_t *change = &users->tokens[i];
        shared_t *expiry = NULL;
        if (change->change == TOKENS_ISSUED && gateways > GATEWAY_COUNT) {
            expiry = shared_new(xcalloc(1, sizeof(_Atomic uint64_t)), free);
        }
        self->has_sent_tokens = true;
        for (unsigned gateway = 0; is_wanted && gateway < gateways; gateway++) {
            msg_t *msg = msg_new(MSG_TOKENS);
            msg->u.tokens = *change;
            msg->u.tokens.user = bytes_ref(change->user);
            msg->u.tokens.letters = bytes_ref(change->letters);
            msg->u.tokens.expiry = expiry ? shared_ref(expiry) : NULL;
            outbox_put(out, gateway_at(gateway), &msg);
        }
        shared_unref(&expiry);
        bytes_unref(&change->user);
        bytes_unref(&change->letters);
    }
    users->token_count = 0;
}

/* With open joining, the leader admits new members only while authentication is disabled. It learns of each change at
 * once, and of the first entry of each term: before that entry is applied, its information may be out of date. */
void users_report_auth(applier_t *self, outbox_t *out)
{
    uint64_t term = mvcc_current(self->mvcc)->term;
    bool has_auth = self->users.state.is_enabled;
    if (self->cfg.uses_join && (term != self->term_reported || has_auth != self->auth_reported)) {
        self->term_reported = term;
        self->auth_reported = has_auth;
        applier_send_position(self, ACTOR_REPLICATOR, out);
    }
}

/* ---- changes ---- */

int auth_change_decode(slice_t wire, auth_change_t *out)
{
    *out = (auth_change_t){0};
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&wire, &field)) == 0) {
        if (field.number < AUTH_CHANGE_FIELDS && field.type == WIRE_LEN) {
            out->field[field.number] = field.data;
            out->has[field.number] = true;
        }
    }
    return rc == WIRE_END ? 0 : APPLY_MALFORMED;
}

/* Increments the auth revision. As in etcd, a store without users and roles is at revision 1, which is stored as 0. */
int users_bump_revision(applier_t *self)
{
    auth_state_t *state = &self->users.state;
    state->revision = (state->revision ? state->revision : 1) + 1;
    return users_changed(self);
}

/* A row can have creation times below their level, because a restore copies rows from a newer cluster's backup. */
void users_encode(const applier_t *self, auth_user_t *user, buf_t *row)
{
    bool has_times = mvcc_current(self->mvcc)->level >= LEVEL_CREATION_TIME;
    for (size_t i = 0; !has_times && i < user->credential_count; i++) {
        user->credentials[i].created_s = 0;
    }
    auth_user_encode(user, row);
}

int users_set_row(applier_t *self, auth_kind_t kind, slice_t name, const slice_t *row)
{
    int rc = self->users.rights ? rights_set_row(&self->users.rights, kind, name, row) : 0;
    if (rc == 0 && !row) {
        mvcc_auth_delete(self->mvcc, kind, name);
    }
    return rc || !row ? rc : mvcc_auth_put(self->mvcc, kind, name, *row);
}

/* Collects the users that are changed, because rows cannot be written during an iteration. `rows` holds each user's
 * name and new row as a pair of key and value fields. */
typedef struct {
    const applier_t *applier;
    user_edit_fn edit;
    void *context;
    buf_t rows;
} user_edits_t;

static int collect_changed_user(void *context, slice_t name, slice_t row)
{
    user_edits_t *edits = context;
    auth_user_t user;
    int rc = auth_user_decode(row, &user);
    if (rc == 0 && edits->edit(edits->context, &user)) {
        buf_t changed = {0};
        users_encode(edits->applier, &user, &changed);
        buf_field_bytes(&edits->rows, PB_KEY_VALUE_KEY, name);
        buf_field_bytes(&edits->rows, PB_KEY_VALUE_VALUE, buf_slice(&changed));
        buf_deinit(&changed);
    }
    auth_user_deinit(&user);
    return rc;
}

/* Saves the collected rows if `rc` is 0. Always frees them. */
static int save_edits(applier_t *self, int rc, user_edits_t *edits)
{
    slice_t rest = buf_slice(&edits->rows);
    wire_field_t name;
    wire_field_t row;
    while (rc == 0 && wire_next(&rest, &name) == 0 && wire_next(&rest, &row) == 0) {
        rc = users_set_row(self, AUTH_USER, name.data, &row.data);
    }
    buf_deinit(&edits->rows);
    return rc;
}

int users_edit_one(applier_t *self, slice_t name, user_edit_fn edit, void *context)
{
    user_edits_t edits = {.applier = self, .edit = edit, .context = context};
    kv_value_t row = {0};
    int rc = mvcc_auth_get(mvcc_reader(self->mvcc), AUTH_USER, name, &row);
    rc = rc ? rc : collect_changed_user(&edits, name, kv_value_slice(&row));
    kv_value_deinit(&row);
    return save_edits(self, rc == KV_ABSENT ? 0 : rc, &edits);
}

int users_edit_all(applier_t *self, user_edit_fn edit, void *context)
{
    user_edits_t edits = {.applier = self, .edit = edit, .context = context};
    int rc = mvcc_auth_each(mvcc_reader(self->mvcc), AUTH_USER, collect_changed_user, &edits);
    return save_edits(self, rc, &edits);
}
