/* hash_shell: gives this process its secret key for base/containers/hash.h. */
#pragma once

/* Call this at the start of main(). */
void hash_set_random_key(void);
