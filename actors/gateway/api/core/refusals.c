#include "actors/gateway/api/core/refusals.h"

#include <stdlib.h>
#include <string.h>

#include "actors/runtime/log_client.h"
#include "base/containers/hash.h"
#include "base/text/utf8.h"
#include "messages/services/layout_map.h"

enum { QUOTA_US = 60000000 };

/* Keys are arbitrary bytes, which JSON cannot hold. */
static void append_key(buf_t *fields, const char *name, const denied_key_t *key)
{
    bool is_truncated = key->len > DENIAL_KEY_BYTES;
    slice_t rest = slice(key->start, is_truncated ? DENIAL_KEY_BYTES : key->len);
    buf_t text = {0};
    while (rest.len > 0) {
        size_t len = utf8_length(rest);
        if (len == 0 || rest.data[0] < ' ' || rest.data[0] == '\\' || rest.data[0] == 0x7f) {
            buf_printf(&text, "\\x%02x", rest.data[0]);
            len = 1;
        } else {
            buf_append(&text, rest.data, len);
        }
        rest = slice_skip(rest, len);
    }
    buf_text(&text, is_truncated ? "..." : "");
    log_fields_append(fields, LOG_FIELDS(log_slice(name, buf_slice(&text))));
    buf_deinit(&text);
}

static void append_denial(buf_t *fields, const denial_t *denial)
{
    static const char *const needs[] = {[DENIAL_ROOT] = "role root",
                                        [DENIAL_READ] = "read",
                                        [DENIAL_WRITE] = "write",
                                        [DENIAL_READWRITE] = "readwrite"};
    denial_need_t need = denial ? denial->need : DENIAL_ROOT;
    log_fields_append(fields, LOG_FIELDS(log_text("needs", needs[need])));
    if (need == DENIAL_ROOT) {
        return;
    }
    append_key(fields, denial->scope == DENIAL_PREFIX ? "prefix" : "key", &denial->key);
    if (denial->scope == DENIAL_RANGE) {
        append_key(fields, "range-end", &denial->range_end);
    }
    if (denial->lease) {
        log_fields_append(fields,
                          LOG_FIELDS(log_hex("attached-to-lease", (uint64_t)denial->lease)));
    }
}

/* Returns the user's quota for the current minute. A new user takes the one that ends first. */
static refusal_quota_t *quota_of(refusals_t *self, slice_t user, uint64_t now_us)
{
    uint64_t hash = hash_slice(user);
    refusal_quota_t *oldest = &self->quotas[0];
    for (refusal_quota_t *quota = self->quotas; quota < self->quotas + LIMIT_LOG_SOURCES; quota++) {
        if (quota->user_hash == hash && now_us < quota->until_us) {
            return quota;
        }
        oldest = quota->until_us < oldest->until_us ? quota : oldest;
    }
    *oldest = (refusal_quota_t){.user_hash = hash, .until_us = now_us + QUOTA_US};
    return oldest;
}

/* `quoralctl service` tries to read the layouts for every user, and works without them. */
static bool is_read_of_layouts(const refusal_t *refusal)
{
    const denial_t *denial = refusal->denial;
    return refusal->error == API_PERMISSION_DENIED && denial && denial->need == DENIAL_READ &&
           denial->scope == DENIAL_PREFIX && denial->key.len == strlen(LAYOUT_MAP_PREFIX) &&
           memcmp(denial->key.start, LAYOUT_MAP_PREFIX, denial->key.len) == 0;
}

void refusals_add(refusals_t *self, const refusal_t *refusal, uint64_t now_us)
{
    refusal_quota_t *quota = quota_of(self, refusal->user, now_us);
    if (self->waiting == REFUSALS_WAITING || quota->lines == REFUSALS_PER_USER) {
        self->limiter.suppressed++;
        return;
    }
    buf_t request = {0};
    log_fields_append(&request, LOG_FIELDS(log_text("method", refusal->method),
                                           log_text("error", api_error_text(refusal->error))));
    if (refusal->credential) {
        log_fields_append(&request, LOG_FIELDS(log_text("credential", refusal->credential)));
    }
    if (refusal->error == API_PERMISSION_DENIED) {
        append_denial(&request, refusal->denial);
    }
    uint64_t suppressed = 0;
    if (log_limiter_admit(&self->limiter, (unsigned)quota->user_hash, buf_slice(&request), now_us,
                          &suppressed)) {
        buf_t fields = {0};
        log_fields_append(
            &fields, LOG_FIELDS(log_user(refusal->user), log_remote(refusal->address),
                                log_json(NULL, buf_slice(&request)),
                                log_if(suppressed > 0, log_u64("others-not-logged", suppressed))));
        quota->lines++;
        self->is_routine[self->waiting] = is_read_of_layouts(refusal);
        self->lines[self->waiting++] = buf_take_text(&fields);
    }
    buf_deinit(&request);
}

void refusals_flush(refusals_t *self, outbox_t *out)
{
    for (size_t i = 0; i < self->waiting; i++) {
        const log_field_t *fields = LOG_FIELDS(log_json(NULL, slice_str(self->lines[i])));
        if (self->is_routine[i]) {
            outbox_log(
                out, LEVEL_INFO,
                "hid the services of Go frameworks from a user who may not read their layouts",
                fields);
        } else {
            /* The manual documents this text, and operators match it to audit denied requests. */
            outbox_log(out, LEVEL_WARN, "refused a call that its user may not make", fields);
        }
        free(self->lines[i]);
    }
    self->waiting = 0;
}

void refusals_deinit(refusals_t *self)
{
    for (size_t i = 0; i < self->waiting; i++) {
        free(self->lines[i]);
    }
    self->waiting = 0;
}
