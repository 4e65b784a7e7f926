/* damage: the advice that ends every error about data that cannot be read. Nothing is repaired in place
 * (docs/recovery.md). */
#pragma once

#define DAMAGE_REMEDY                                                                              \
    "; `quoralutl verify DATA-DIR` shows what is damaged. If the other members have a quorum, "    \
    "remove this member from the cluster and add it again with an empty data directory; "          \
    "otherwise `quoralutl salvage DATA-DIR OUT.db` saves what is intact as a snapshot"
/* When the store itself has not failed, but what is read from it makes no sense. */
#define DAMAGE_MALFORMED "its records are malformed" DAMAGE_REMEDY
