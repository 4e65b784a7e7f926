#include "server/storage/revocations.h"

#include <stdlib.h>

#include "server/storage/restore_report.h"
#include "store/etcd/import.h"
#include "store/etcd/rows.h"
#include "store/mvcc/auth/auth_rows.h"

typedef struct {
    revocations_t *found;
    row_map_t valid; /* the `tls_key` of each credential in the later store */
} revocation_search_t;

static slice_t key_of(const credential_t *credential)
{
    return slice(credential->tls_key, sizeof credential->tls_key);
}

static int add_valid(void *context, slice_t name, slice_t row)
{
    (void)name;
    revocation_search_t *search = context;
    auth_user_t user;
    int rc = auth_user_decode(row, &user);
    for (size_t i = 0; rc == 0 && i < user.credential_count; i++) {
        row_map_put(&search->valid, key_of(&user.credentials[i]), slice(NULL, 0));
    }
    auth_user_deinit(&user);
    return rc;
}

/* The secret's own credential always stays. Without it, the first start would take the secret for a new one, drop all
 * credentials, and make the first root.creds valid again. A malformed row is left for the restore to report. */
static char *add_revoked(void *context, const backup_row_t *row)
{
    revocation_search_t *search = context;
    auth_user_t user;
    int rc = auth_user_decode(row->value, &user);
    for (size_t i = 0; rc == 0 && i < user.credential_count; i++) {
        const credential_t *credential = &user.credentials[i];
        if (!credential->is_built_in && !row_map_find(&search->valid, key_of(credential)) &&
            !row_map_find(&search->found->keys, key_of(credential))) {
            row_map_put(&search->found->keys, key_of(credential), slice(NULL, 0));
            restore_report_line(credential, row->key, &search->found->lines);
        }
    }
    auth_user_deinit(&user);
    return NULL;
}

/* The auth revision tells which is newer, because a revocation does not change the revision of the keys. */
bool revocations_find(revocations_t *self, const backup_chain_t *backup, const kv_reader_t *later)
{
    revocation_search_t search = {.found = self};
    auth_state_t saved;
    auth_state_t present;
    char *error = import_auth_state(backup, &saved);
    const bool is_usable = !error && mvcc_auth_state(later, &present) == 0 &&
                           present.revision >= saved.revision &&
                           mvcc_auth_each(later, AUTH_USER, add_valid, &search) == 0;
    error = is_usable ? backup_chain_rows(backup, ETCD_AUTH_USERS, add_revoked, &search) : error;
    row_map_deinit(&search.valid);
    free(error); /* the import reads the same rows, and reports it */
    return is_usable;
}

void revocations_deinit(revocations_t *self)
{
    row_map_deinit(&self->keys);
    buf_deinit(&self->lines);
}
