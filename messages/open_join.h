/* open_join: the warning that the log, the overview and quoralctl give when authentication is enabled on a cluster that
 * runs with --allow-open-join. Pure. */
#pragma once

#define OPEN_JOIN_PROBLEM                                                                          \
    "automatic repair is off, because authentication is enabled and the members run with "         \
    "--allow-open-join"
#define OPEN_JOIN_REMEDY                                                                           \
    "Replace that flag with --secret on all members. Until then, a new member needs `quoralctl "   \
    "member "                                                                                      \
    "add`, and one that has lost its data needs `member remove` first."
