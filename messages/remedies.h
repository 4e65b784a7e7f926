/* remedies: advice for operators that several modules give. Where etcd has a message for the same case, the text starts
 * with it, because scripts match on it. */
#pragma once

#define REJOIN_START                                                                               \
    "start it with an empty data directory and --initial-cluster-state=existing (or --join)"
#define REMOVED_MEMBER "the member has been permanently removed from the cluster"
#define REMOVED_REMEDY                                                                             \
    REMOVED_MEMBER "; to bring it back, add it again with `member add`, then " REJOIN_START
/* For a removed member that has since been added again with a new id. */
#define REMOVED_AND_ADDED_REMEDY                                                                   \
    REMOVED_MEMBER " and then added again with a different ID: " REJOIN_START
/* For a cluster that uses --join, where a member is also removed when a successor replaces it. Without --learner, even
 * a member with --replica would come back as an additional voter. */
#define REMOVED_MANAGED_REMEDY                                                                     \
    REMOVED_MEMBER "; to bring it back, start it with an empty data directory and --join "         \
                   "(`quorald reset` keeps the old data); if it was removed with `member "         \
                   "remove`, first run `member add --learner`"

#define REMOVED_NAME "an operator has removed the member with this name"

/* For a member that was dropped by a forced recovery, and may have the only copy of some writes. */
#define REMOVED_BY_FORCE_REMEDY                                                                    \
    REMOVED_MEMBER                                                                                 \
    ", or dropped by --force-new-cluster or `quorald recover`; run `quorald reset` before you "    \
    "add it again. It may have writes that the cluster lacks: "                                    \
    "see \"Resolve a conflict\" in the recovery guide"

/* The warning that lists the unreachable members. */
#define FOUND_NO_LEADER "found no leader"

#define LOST_LOG_REMEDY                                                                            \
    "its data directory is an old copy, or its disk has lost synced writes; "                      \
    "do not start it again with this directory: remove the member with `member remove`, "          \
    "add it again with `member add`, then " REJOIN_START

/* The first bytes of a TLS handshake look like the greeting of an old ZeroMQ version. */
#define MAYBE_TLS_REMEDY                                                                           \
    "the sender may be using TLS: check whether members connect with https:// while this one "     \
    "listens on http://"

#define OTHER_CLUSTER_REMEDY                                                                       \
    "one of the two members was first started with a different --initial-cluster or "              \
    "--initial-cluster-token or without --initial-cluster-state=existing, or it was restored or "  \
    "has lost its data; decide which cluster to keep, then move the other member's data "          \
    "directory aside (`quorald reset`) and start it with the correct flags"

#define RESTORING_PROBLEM                                                                          \
    "the restored cluster serves once a majority of its founders have copied the data"
#define RESTORING_REMEDY "Start any missing founders, after `quorald reset` if they have old data."

#define OTHER_HISTORY_REMEDY                                                                       \
    "one of the two members has data from before a restore or --force-new-cluster, or belongs to " \
    "another cluster with the same flags; see \"Resolve a conflict\" in the recovery guide"

#define CORRUPT_ALARM_REMEDY                                                                       \
    "All writes are refused. Make a member with the correct data the leader before you replace "   \
    "the others, because they copy its data; see \"The CORRUPT alarm\" in the recovery guide. "    \
    "Then run `quoralctl alarm disarm`."
#define CLIENT_ALARM_REMEDY "A client raised this alarm. Clear it with `quoralctl alarm disarm`."

/* Follows the words for the member that is refused. */
#define TOO_OLD_REMEDY                                                                             \
    "runs a version before 0.24.0, or has a max-feature-level below 12: either upgrade all "       \
    "members to 0.24.0 first and remove that setting, or stop all members and start them with "    \
    "this version"

/* A format that takes the cluster's level. */
#define ABOVE_MAX_LEVEL                                                                            \
    "the cluster is already at feature level %llu, which cannot be lowered; raise or remove "      \
    "--max-feature-level"
