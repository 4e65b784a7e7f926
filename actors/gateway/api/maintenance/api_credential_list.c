/* Native/CredentialList: the credentials come from the store, and the maintenance actor collects their usage from all
 * members. */
#include "actors/gateway/api/maintenance/maintenance_private.h"
#include "base/time/time_units.h"
#include "messages/field_numbers.h"
#include "messages/peer/key_usage.h"
#include "store/mvcc/auth/rights.h"

/* Keeps with_usage in call->range.count_only. */
void api_on_credential_list(api_t *self, call_t *call, request_t *request)
{
    if (!self->cfg.secret) {
        api_fail(self, call, API_NO_SECRET);
        return;
    }
    call->range.count_only = request->number != 0;
    api_read_soon(self, call, false);
}

static void append_credentials(const shared_t *rights, const key_usage_t *usage, buf_t *out)
{
    const user_credential_t *item = NULL;
    buf_t fields = {0};
    for (size_t i = 0; rights && (item = rights_credential_at(shared_object(rights), i)); i++) {
        const key_use_t *use = key_usage_find(usage, key_usage_id(item->credential.tls_key));
        buf_clear(&fields);
        credential_describe_fields(&item->credential, item->user, &fields);
        if (use) {
            buf_field_u64(&fields, PB_NATIVE_CREDENTIAL_CONNECTIONS, (uint64_t)use->connections);
            buf_field_u64(&fields, PB_NATIVE_CREDENTIAL_LAST_USED_MS, use->used_us / US_PER_MS);
            buf_field_u64(&fields, PB_NATIVE_CREDENTIAL_IS_RENEWAL_DUE, use->is_renewal_due);
        }
        buf_field_bytes(out, PB_NATIVE_CREDENTIAL_LIST_RESPONSE_CREDENTIALS, buf_slice(&fields));
    }
    buf_deinit(&fields);
}

void api_credential_list_read(api_t *self, call_t *call)
{
    if (call->range.count_only) {
        api_maintenance_ask(self, call);
        return;
    }
    buf_t out = {0};
    header_append(&self->header, &out, self->view->head.revision, self->role.term);
    append_credentials(self->view->rights, &(key_usage_t){0}, &out);
    api_answer_list(self, call, &out);
}

static void append_missing(const api_t *self, const Quoral__ConfigurationMember *member,
                           const overview_item_t *item, buf_t *out)
{
    const char *reason = item->text ? "its report is malformed"
                         : api_reaches(self, member->id, UINT64_MAX)
                             ? "it did not respond within two seconds"
                             : "it cannot be reached";
    buf_t text = {0};
    buf_printf(&text, "%s: %s", member->name, reason);
    buf_field_bytes(out, PB_NATIVE_CREDENTIAL_LIST_RESPONSE_MISSING_MEMBERS, buf_slice(&text));
    buf_deinit(&text);
}

void api_on_usage(api_t *self, const msg_overview_t *reports)
{
    call_t *call = api_find_request(self, reports->req_id);
    if (!call) {
        return; /* the call was cancelled or timed out */
    }
    uint64_t unix_us = self->cfg.secret->unix_us();
    key_usage_t usage = {0};
    buf_t out = {0}, missing = {0};
    for (size_t i = 0; self->members && i < self->members->n_members; i++) {
        const Quoral__ConfigurationMember *member = self->members->members[i];
        overview_item_t item = api_overview_item(reports, member->id);
        bool has_reported = item.text && key_usage_read(&usage, bytes_slice(item.text), unix_us);
        if (!has_reported && member->name[0]) { /* without a name, it has never had a client */
            append_missing(self, member, &item, &missing);
        }
    }
    header_append(&self->header, &out, self->revision, self->role.term);
    append_credentials(self->rights, &usage, &out);
    buf_append(&out, missing.data, missing.len);
    buf_field_u64(&out, PB_NATIVE_CREDENTIAL_LIST_RESPONSE_HAS_USAGE, self->members != NULL);
    buf_deinit(&missing);
    key_usage_deinit(&usage);
    api_answer_list(self, call, &out);
}
