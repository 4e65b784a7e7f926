/* memory_shares: every fixed share of a member's memory budget. Pure. Include it only where a share is applied.
 *
 * A SHARE_ value is a divisor: 32 means 1/32 of the budget. The percentages are for adding them up. Most uses also have
 * an absolute bound, so they take less of a large budget. memory_budget.h describes the zones in which clients wait,
 * and server/options/memory_limit.c derives the budget and the default of --max-response-bytes. */
#pragma once

/* clang-format off */

/* Consensus, the applier and the store take these without asking. */
enum {
    SHARE_LOG = 32,                 /*  3.1%  each: the cache, unapplied entries, held proposals (twice if small) */
    REPAIR_LOG_SHARES = 8,          /* 25.0%  times SHARE_LOG: a diverged member's cache, backlog and new entries */
    SHARE_LOG_CACHE_LOW = 256,      /*  0.4%  that cache while memory is low */
    SHARE_FOLLOWER_WINDOWS = 16,    /*  6.3%  the copies of entries for all followers */
    SHARE_FOLLOWER_WINDOW = 64,     /*  1.6%  the part of those for one follower */
    SHARE_EXPRESS_PROPOSALS = 2048, /* <0.1%  small proposals that overtake the held ones */
    SHARE_WRITE_WINDOW = 64,        /*  1.6%  for each member and protocol; consensus may use an eighth in total */
    SHARE_SPAN = 256,               /*  0.4%  three times: in the overlay, the batch and the record log's frame */
    SHARE_ENTRY = 128,              /*  0.8%  a larger entry is applied in parts */
    SHARE_EDGE = 64,                /*  1.6%  for each edge from the applier or the watch actor */
    SHARE_SNAPSHOT_PIECE = 1024,    /*  0.1%  a snapshot chunk or a piece of an export; about 50 can exist at a time */
    SHARE_SNAPSHOT_WINDOW = 128,    /*  0.8%  the unacknowledged chunks of one snapshot */
    SHARE_MEMTABLE = 64,            /*  1.6%  twice; of a member's two stores during a snapshot, only one is written */
    SHARE_MEMTABLE_MERGING = 32,    /*  3.1%  a memtable during a merge */
    SHARE_BLOCK_CACHE = 256,        /*  0.4%  LevelDB's cache */
    SHARE_KEY_INDEX = 64,           /*  1.6%  store/kv/key_index.h */
    SHARE_RECORD_BUFFER = 64,       /*  1.6%  the record log's buffer */
    SHARE_LONG_KEY_TABLE = 16,      /*  6.3%  a table that is being built, if the store has many long keys */
};

/* Bounds on the state that clients create. The first five refer to the smallest voter's budget. */
enum {
    SHARE_LEASES = 4,               /* 25.0% */
    SHARE_USERS = 32,               /*  3.1%  compiled users and roles; 10,000 small ones need a budget of 256 MiB */
    SHARE_LONG_NAMES = 128,         /*  0.8%  of users and roles, which are also keys of the store */
    SHARE_LONG_KEYS = 32,           /*  3.1%  of the budget's first GiB */
    SHARE_LONG_KEYS_LARGE = 8,      /* 12.5%  of the rest of the budget */
    SHARE_TOKENS = 16,              /*  6.3%  simple tokens */
    SHARE_DIRECTORY = 4,            /* 25.0%  the service directory; a reload needs as much again */
    SHARE_DIRECTORY_COPIES = 8,     /* 12.5%  further gateways' copies of it */
    SHARE_REGISTRATIONS = 64,       /*  1.6%  the subscriptions that get positions */
};

/* Work for clients can still take these when memory is scarce. */
enum {
    SHARE_CONNECTIONS = 4,            /* 25.0%  gRPC and HTTP connections, while memory is tight */
    SHARE_CONNECTIONS_EXHAUSTED = 16, /*  6.3%  the same while it is exhausted */
    /* Anonymous connections get half of those, so that they alone never fill a gateway. */
    SHARE_ANONYMOUS = 2 * SHARE_CONNECTIONS,
    SHARE_ANONYMOUS_EXHAUSTED = 2 * SHARE_CONNECTIONS_EXHAUSTED,
    SHARE_CONNECTION_BUFFERS = 64,  /*  1.6%  below this, closing connections would gain little */
    SHARE_KEEPALIVES = 64,          /*  1.6%  for each gateway */
    SHARE_QUEUED_REQUESTS = 64,     /*  1.6%  for each gateway; below this, refusing comparisons would gain little */
    SHARE_WATCH_SPAN = 32,          /*  3.1%  the encoded events of one span */
    SHARE_WATCH_CATCHUP = 64,       /*  1.6%  one read of history */
    SHARE_OWN_WATCH_STREAM = 64,    /*  1.6%  for each stream that feeds subscribers or DNS */
    SHARE_LIGHT_WATCH_STREAMS = 16, /*  6.3%  split among all watch streams */
    SHARE_LIGHT_FRAMES = 32,        /*  3.1%  incomplete ZeroMQ frames */
    SHARE_UNKNOWN_KEYS = 32,        /*  3.1%  the clients of a port whose CURVE keys are unknown */
    SHARE_PRODUCED_AHEAD = 32,      /*  3.1%  unacknowledged parts of ZeroMQ responses */
    SHARE_SEND_QUEUES = 16,         /*  6.3%  the kernel's queues of ZeroMQ connections */
    SHARE_PUBLISH_BACKLOG = 64,     /*  1.6%  messages that wait for subscribers */
    SHARE_FEEDS = 16,               /*  6.3%  pages that were read for subscribers */
    SHARE_ENCRYPTED_COPIES = 16,    /*  6.3%  of messages for subscribers */
    SHARE_STALLED_OUTPUT = 32,      /*  3.1%  the part of the last two that stalled connections may keep */
};

/* The largest single request or response. These wait for free memory, so they are not part of any sum. */
enum {
    SHARE_WRITE = 32,               /*  3.1%  a value has about ten copies on its way to the store and the watchers */
    SHARE_RESTORE = 16,             /*  6.3%  a restore has half as many, because it is applied in parts */
    SHARE_INCOMING_REQUEST = 2,     /* 50.0%  the memory for receiving it */
    SHARE_WHOLE_RESPONSE = 4,       /* 25.0%  a sort, or a response that is built whole; more in a large budget */
    SHARE_JOINED_RESPONSE = 3,      /* 33.3%  half the cost of a ZeroMQ response that is sent in one frame */
    SHARE_JOINED_OVERDRAFT = 12,    /*  8.3%  what such a response may take from light clients, if it runs alone */
    WATCH_RESPONSE_TENTHS = 3,      /* 30.0% */
};

/* Memory that is left free, and the thresholds of the accounting in server/process/memory_shell.c. */
enum {
    SHARE_REQUEST_HEADROOM = 16,    /*  6.3%  large requests leave it for other work */
    SHARE_WATCHER_HEADROOM = 16,    /*  6.3%  new watchers leave it for large requests */
    SHARE_FRAGMENTATION = 16,       /*  6.3%  gaps in the heaps that do not count as used */
    SHARE_TRIM_STEP = 64,           /*  1.6%  further gaps, after which the heaps are trimmed */
    SHARE_GROWTH_STEP = 32,         /*  3.1%  growth, after which the gaps are measured again */
    SHARE_BUSY = 4,                 /* 25.0%  the use above which socket buffers count */
    SHARE_SOCKET_BUFFERS = 4,       /* 25.0%  the most that they count for */
    SHARE_OWN_MAPPING = 128,        /*  0.8%  a larger block gets its own mapping */
    SHARE_OWN_MAPPING_RLIMIT = 1024,/*  0.1%  the same under RLIMIT_DATA */
};

/* clang-format on */

/* Counts: one item is allowed for this many bytes of the budget. */
enum {
    /* An idle connection uses less than a third of this, mostly in the kernel, which leaves memory for its work. */
    BUDGET_PER_ZMTP_CONNECTION_BYTES = 20 << 10,
    BUDGET_PER_PROVISIONAL_BYTES = 2 << 20,  /* a connection to a full gateway */
    BUDGET_PER_LARGE_SOCKET_BYTES = 8 << 20, /* a connection with a large socket buffer */
    BUDGET_PER_PAUSED_BYTES = 16 << 10       /* a lock's cleanup that waits for a retry */
};
