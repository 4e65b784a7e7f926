/* watch_response: the field numbers of etcd's WatchResponse, for code that writes or reads its wire bytes. Pure. */
#pragma once

enum {
    WATCH_ID = 2,
    WATCH_CREATED = 3,
    WATCH_CANCELED = 4,
    WATCH_COMPACT_REVISION = 5,
    WATCH_CANCEL_REASON = 6,
    WATCH_FRAGMENT = 7,
    WATCH_EVENTS = 11
};

/* The id in an answer that is about no watcher: a refusal, or the progress of a whole stream. */
enum { INVALID_WATCH_ID = -1 };
