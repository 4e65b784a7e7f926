#include "actors/auth/password.h"

#include <crypt.h>
#include <stdlib.h>

#include "base/secret.h"
#include "base/xalloc.h"

/* crypt's "$2a$" differs from bcrypt for some passwords that are no ASCII; its "$2b$" is what etcd calls "$2a$". */
static const char theirs[] = "$2a$";
static const char ours[] = "$2b$";
enum { PREFIX_LEN = 4 };

/* "$2a$", "$2b$" or "$2y$": three names of the same. */
static bool is_hash(slice_t hash)
{
    static const uint8_t variants[] = {'a', 'b', 'y'};
    return hash.len == PASSWORD_HASH_SIZE - 1 && memcmp(hash.data, "$2", 2) == 0 &&
           memchr(variants, hash.data[2], sizeof variants) && hash.data[3] == '$' &&
           !memchr(hash.data, 0, hash.len);
}

/* False: crypt does not take that. Its working memory knows the password. */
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
    if (!crypt_gensalt_rn(ours, cost, (const char *)salt, PASSWORD_SALT_BYTES, setting,
                          sizeof setting) ||
        !bcrypt(password, setting, out)) {
        return -1;
    }
    memcpy(out, theirs, PREFIX_LEN);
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
    memcpy(setting, ours, PREFIX_LEN);
    return bcrypt(password, setting, found) &&
           secret_equal(slice(setting, hash.len), slice(found, hash.len));
}
