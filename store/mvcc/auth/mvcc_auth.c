#include "store/mvcc/auth/mvcc_auth.h"

#include <assert.h>

#include "messages/field_numbers.h"
#include "store/mvcc/write/mvcc_state.h"

#define META_AUTH "auth"

static int parse(slice_t row, auth_state_t *state)
{
    state->is_enabled = wire_get_u64(row, PB_STORED_AUTH_STATE_ENABLED) != 0;
    state->revision = wire_get_u64(row, PB_STORED_AUTH_STATE_REVISION);
    return wire_is_valid(row) ? 0 : KV_ECORRUPT;
}

int mvcc_auth_state(const kv_reader_t *reader, auth_state_t *state)
{
    *state = (auth_state_t){0};
    kv_value_t value = {0};
    int rc = mvcc_meta_get(reader, META_AUTH, &value);
    rc = rc ? (rc == KV_ABSENT ? 0 : rc) : parse(kv_value_slice(&value), state);
    kv_value_deinit(&value);
    return rc;
}

int mvcc_auth_set_state(mvcc_t *mvcc, const auth_state_t *state)
{
    buf_t row = {0};
    buf_field_u64(&row, PB_STORED_AUTH_STATE_ENABLED, state->is_enabled);
    buf_field_u64(&row, PB_STORED_AUTH_STATE_REVISION, state->revision);
    int rc = mvcc_meta_put(mvcc, META_AUTH, buf_slice(&row));
    buf_deinit(&row);
    return rc;
}

int mvcc_auth_each(const kv_reader_t *reader, auth_kind_t kind, mvcc_auth_fn fn, void *context)
{
    const uint8_t bytes[] = {COLUMN_AUTH, (uint8_t)kind};
    slice_t prefix = slice(bytes, sizeof bytes);
    kv_iter_t *iter = kv_iter_new(reader);
    int rc = 0;
    for (iter->ops->seek(iter, prefix);
         rc == 0 && iter->ops->valid(iter) && slice_starts_with(iter->ops->key(iter), prefix);
         iter->ops->next(iter)) {
        rc = fn(context, slice_skip(iter->ops->key(iter), prefix.len), iter->ops->value(iter));
    }
    rc = rc ? rc : mvcc_iter_error(iter);
    kv_iter_destroy(&iter);
    return rc;
}

static void row_key(buf_t *out, auth_kind_t kind, slice_t name)
{
    buf_clear(out);
    buf_byte(out, COLUMN_AUTH);
    buf_byte(out, (uint8_t)kind);
    buf_append(out, name.data, name.len);
}

int mvcc_auth_get(const kv_reader_t *reader, auth_kind_t kind, slice_t name, kv_value_t *value)
{
    buf_t key = {0};
    row_key(&key, kind, name);
    int rc = kv_get(reader, buf_slice(&key), value);
    buf_deinit(&key);
    return rc;
}

void mvcc_auth_delete(mvcc_t *mvcc, auth_kind_t kind, slice_t name)
{
    assert(mvcc->in_entry);
    row_key(&mvcc->key, kind, name);
    overlay_delete(mvcc->overlay, buf_slice(&mvcc->key));
}

int mvcc_auth_put(mvcc_t *mvcc, auth_kind_t kind, slice_t name, slice_t value)
{
    assert(mvcc->in_entry);
    row_key(&mvcc->key, kind, name);
    overlay_put(mvcc->overlay, buf_slice(&mvcc->key), value);
    return 0;
}
