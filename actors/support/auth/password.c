#include "actors/support/auth/password.h"

#include <crypt.h>
#include <stdlib.h>

#include "base/memory/secret.h"
#include "base/xalloc.h"

/* libcrypt's "$2a$" deviates from bcrypt for some non-ASCII passwords. Its "$2b$" computes what etcd labels "$2a$". */
static const char etcd_prefix[] = "$2a$";
static const char libcrypt_prefix[] = "$2b$";
enum { PREFIX_LEN = 4 };

/* "$2a$", "$2b$" and "$2y$" all denote the same algorithm. */
static bool is_hash(slice_t hash)
{
    static const uint8_t variants[] = {'a', 'b', 'y'};
    return hash.len == PASSWORD_HASH_SIZE - 1 && memcmp(hash.data, "$2", 2) == 0 &&
           memchr(variants, hash.data[2], sizeof variants) && hash.data[3] == '$' &&
           !memchr(hash.data, 0, hash.len);
}

/* Returns false if libcrypt rejects the input. The working memory is wiped because it holds the password. */
static bool bcrypt(slice_t password, const char *setting, char out[PASSWORD_HASH_SIZE])
{
    struct crypt_data *data = xcalloc(1, sizeof *data);
    const char *hash = crypt_r((const char *)password.data, setting, data);
    bool is_done = hash && strlen(hash) == PASSWORD_HASH_SIZE - 1;
    if (is_done) {
        memcpy(out, hash, PASSWORD_HASH_SIZE);
    }
    explicit_bzero(data, sizeof *data);
    free(data);
    return is_done;
}

int password_hash(slice_t password, unsigned cost, const uint8_t salt[PASSWORD_SALT_BYTES],
                  char out[PASSWORD_HASH_SIZE])
{
    char setting[CRYPT_GENSALT_OUTPUT_SIZE];
    if (!crypt_gensalt_rn(libcrypt_prefix, cost, (const char *)salt, PASSWORD_SALT_BYTES, setting,
                          sizeof setting) ||
        !bcrypt(password, setting, out)) {
        return -1;
    }
    memcpy(out, etcd_prefix, PREFIX_LEN);
    return 0;
}

bool password_matches(slice_t password, slice_t hash)
{
    char setting[PASSWORD_HASH_SIZE] = "";
    char found[PASSWORD_HASH_SIZE];
    if (!is_hash(hash) || memchr(password.data, 0, password.len)) {
        return false;
    }
    memcpy(setting, hash.data, hash.len);
    memcpy(setting, libcrypt_prefix, PREFIX_LEN);
    return bcrypt(password, setting, found) &&
           secret_equal(slice(setting, hash.len), slice(found, hash.len));
}
