/* caller: a client's credentials, which are a token or the name in its certificate. A token is resolved to a user again
 * for each request, because it can expire. Pure; reference-counted within one gateway's thread. */
#pragma once

#include "base/bytes.h"
#include "messages/raft_log/credential.h"

typedef struct {
    unsigned refs;
    bytes_t *token;         /* NULL = none; overrides the certificate */
    bytes_t *user;          /* NULL = not identified yet */
    uint64_t revision;      /* the auth revision at which the user was identified */
    bytes_t *header_fields; /* cached fields of OP_HEADER; NULL = not built yet */
    bytes_t *address;       /* of the client; NULL = unknown */
    bytes_t *name;          /* the common_name of api_call_t, or NULL */
    bool is_user_fixed;     /* `user` is not replaced by the user of the key */
    bool is_logged_in;      /* it has no key, and its token was valid (api_logins.c) */
    /* The applied index that a linearizable read saw after the token or key was presented; 0 = no read yet. */
    uint64_t confirmed_index;
    /* With --secret: the generation of the rights in which the key was last found, and its credential. */
    uint64_t key_generation, key_expires_s;
    char credential_id[CREDENTIAL_ID_TEXT + 1];
} caller_t;

/* Both arguments are optional: a token without data means no token, and `common_name` may be NULL. */
caller_t *caller_new(slice_t token, const bytes_t *common_name);
caller_t *caller_ref(caller_t *self);
void caller_unref(caller_t **self_p);
