#include "actors/gateway/api/key_user.h"

bool key_user_is_secured(const cluster_secret_t *secret, const shared_t *rights)
{
    const user_credential_t *stored =
        rights ? rights_built_in_credential(shared_object(rights)) : NULL;
    return stored &&
           memcmp(stored->credential.tls_key, secret->built_in.tls_key, CREDENTIAL_KEY_BYTES) == 0;
}

api_error_t key_user_find(const cluster_secret_t *secret, const shared_t *rights, slice_t name,
                          const user_credential_t **found)
{
    if (!key_user_is_secured(secret, rights)) {
        return API_NOT_SECURED;
    }
    bool is_key = name.len > CREDENTIAL_ID_TEXT;
    *found = is_key ? rights_find_credential(shared_object(rights), name) : NULL;
    if (!*found) {
        return API_CREDENTIAL_REFUSED;
    }
    return key_user_now_s(secret) < (*found)->credential.expires_s ? API_NONE
                                                                   : API_CREDENTIAL_EXPIRED;
}

bool key_user_may_read(const shared_t *rights, slice_t user, slice_t key, slice_t range_end)
{
    const principal_t who = {.user = user, .revision = rights_revision(shared_object(rights))};
    const mvcc_interval_t keys = {.key = key, .range_end = range_end};
    return rights_check(shared_object(rights), &who, ACCESS_READ, &keys) == API_NONE;
}

bool key_user_exists(const shared_t *rights, slice_t user)
{
    const principal_t who = {.user = user};
    return rights_check_root(shared_object(rights), &who) != API_USER_NOT_FOUND;
}
