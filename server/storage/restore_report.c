#include "server/storage/restore_report.h"

#include <stdlib.h>

#include "base/text/go_quote.h"
#include "store/mvcc/auth/auth_rows.h"
#include "store/mvcc/auth/mvcc_auth.h"

typedef struct {
    const cluster_secret_t *secret;
    uint64_t now_s;
    bool has_any;
    bool has_same_secret; /* by the rule of apply_secure, which runs at the first start */
    buf_t lines;
} restored_credentials_t;

void restore_report_line(const credential_t *credential, slice_t user, buf_t *out)
{
    char id[CREDENTIAL_ID_TEXT + 1];
    credential_id(credential, id);
    char *name = go_quoted(user.data, user.len);
    buf_printf(out, "  %s %s\n", name, id);
    free(name);
}

static int add_user(void *context, slice_t name, slice_t row)
{
    restored_credentials_t *self = context;
    auth_user_t user;
    int rc = auth_user_decode(row, &user);
    for (size_t i = 0; rc == 0 && i < user.credential_count; i++) {
        const credential_t *credential = &user.credentials[i];
        self->has_any = true;
        if (credential->is_built_in && self->secret) {
            self->has_same_secret |= memcmp(credential->tls_key, self->secret->built_in.tls_key,
                                            CREDENTIAL_KEY_BYTES) == 0;
        } else if (credential->expires_s > self->now_s) {
            restore_report_line(credential, name, &self->lines);
        }
    }
    auth_user_deinit(&user);
    return rc;
}

int restore_report_credentials(const kv_reader_t *store, const cluster_secret_t *secret,
                               const revocations_t *omitted, uint64_t now_s, buf_t *out)
{
    restored_credentials_t found = {.secret = secret, .now_s = now_s};
    int rc = mvcc_auth_each(store, AUTH_USER, add_user, &found);
    if (secret && !found.has_same_secret) {
        buf_text(
            out,
            "The backup was not taken with this secret: create new credentials for all clients.\n");
        buf_clear(&found.lines);
        restore_report_line(&secret->first_root, slice_str(USER_ROOT), &found.lines);
    } else if (omitted->lines.len) {
        buf_text(out, "Omitted these credentials, which have been revoked since the backup:\n");
        buf_append(out, omitted->lines.data, omitted->lines.len);
    }
    if (secret && found.has_same_secret && !omitted->is_checked) {
        buf_text(out, "This member has no complete data that continues the backup, so revoked "
                      "credentials may be valid again.\n");
    }
    if (secret) {
        buf_text(out, "Besides the secret, exactly these credentials are valid:\n");
        buf_append(out, found.lines.data, found.lines.len);
        buf_text(out, found.lines.len
                          ? "To revoke one, run `quoralctl credentials revoke NAME ID`.\n"
                          : "  none\n");
    } else if (found.has_any) {
        buf_text(out,
                 "The backup has credentials, which work only if the members have its --secret.\n");
    }
    buf_deinit(&found.lines);
    return rc;
}
