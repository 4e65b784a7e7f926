/* damage: the kinds of damage to a member's data, and the advice that ends every error about data that cannot be read.
 * Nothing is repaired in place (docs/guides/recovery.md). */
#pragma once

/* A member with --join replaces itself if its own data is damaged, but not after any other failure. */
typedef enum {
    DAMAGE_NONE,     /* for example a full disk, or data from a newer version */
    DAMAGE_FILES,    /* files are corrupt, missing or inconsistent */
    DAMAGE_SHORT_LOG /* the log looks intact, but lacks entries that this member has acknowledged */
} damage_t;

#define DAMAGE_REMEDY                                                                              \
    "; `quoralutl verify DATA-DIR` shows what is damaged. If the other members have a quorum, "    \
    "remove this member from the cluster and add it again with an empty data directory; "          \
    "otherwise `quoralutl salvage DATA-DIR OUT.db` saves what is intact as a snapshot"
/* For records that the store read without an error but that cannot be decoded. */
#define DAMAGE_MALFORMED "its records are malformed" DAMAGE_REMEDY
