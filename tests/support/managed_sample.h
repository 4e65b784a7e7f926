/* managed_sample: configurations and applications of clusters that use --join, in a short notation.
 *
 *     "1f 2f 4 5r 6rn 7u /3 -9 ~10 !8"
 *
 * A member is its ID and its flags: `f` founder, `r` learner, `n` never votes, `u` unmanaged. Capital letters are left
 * to the test. `/3` is the target number of voters, `-9` a removed ID, `~10` an expired one, and `!8` the barred name
 * m8. The last digit of an ID gives the name m<digit> and the peer URL http://m<digit>:1, so member 13 has the name and
 * URL of member 3. Unmanaged members have no name. */
#pragma once

#include "messages/peer/join_messages.h"

enum { MANAGED_SAMPLE_CLUSTER_ID = 77 };

/* The caller owns all results. */
bytes_t *managed_sample_configuration(const char *notation);
/* An application for one member in the notation, with three founders. The flag `l` means that it has a log. */
Quoral__JoinApplication *managed_sample_application(const char *member, uint64_t replaces);
/* Leaves out the expired IDs. */
char *managed_sample_describe(slice_t configuration);
