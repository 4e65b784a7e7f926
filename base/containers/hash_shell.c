#include "base/containers/hash_shell.h"

#include <sys/auxv.h>
#include <sys/random.h>

#include "base/containers/hash.h"

void hash_set_random_key(void)
{
    hash_key_t key = {0};
    if (getrandom(&key, sizeof key, GRND_NONBLOCK) != (ssize_t)sizeof key) {
        /* Early in boot, or under a seccomp filter. The kernel gives each process 16 random bytes, which glibc also
         * uses for its stack protector, so they are hashed and not used directly. */
        /* NOLINTNEXTLINE(performance-no-int-to-ptr) */
        memcpy(&key, (const void *)getauxval(AT_RANDOM), sizeof key);
        hash_set_key(key);
        key = (hash_key_t){hash_id(0), hash_id(1)};
    }
    hash_set_key(key);
}
