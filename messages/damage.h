/* damage: the advice that ends every error about data that cannot be read. Nothing is repaired in place
 * (docs/guides/recovery.md). */
#pragma once

#define DAMAGE_REMEDY                                                                              \
    "; `quoralutl verify DATA-DIR` shows what is damaged. If the other members have a quorum, "    \
    "remove this member from the cluster and add it again with an empty data directory; "          \
    "otherwise `quoralutl salvage DATA-DIR OUT.db` saves what is intact as a snapshot"
/* For records that the store read without an error but that cannot be decoded. */
#define DAMAGE_MALFORMED "its records are malformed" DAMAGE_REMEDY
