/* client_fork_shell: recognizes objects that a forked child has inherited. Not pure.
 *
 * A child has none of the library's threads, may have mutexes that stay locked forever, and shares its descriptors with
 * the parent. So every public function checks for a fork before it touches its object. */
#pragma once

#include "client/quoral.h"

/* Returns the number of forks that lie between the first call and this process. Store it in a new object. */
unsigned client_fork_count(void);
/* Returns whether an object with this count comes from a parent process, and sets quoral_error if it does. Takes no
 * lock and makes no system call. */
bool client_has_forked_since(unsigned fork_count);
/* Returns the failed result for a call on an inherited object. */
quoral_result_t *client_inherited_call(void);
