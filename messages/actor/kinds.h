/* kinds: the one list of in-process messages. Adding one: a line here, its struct in msg.h, its
 * release in msg.c, an edge in actors/runtime/wiring.c, a handler, a scenario. */
#pragma once

/* clang-format off */
#define MSG_KINDS(X) \
    /* every edge */ \
    X(CREDIT)            /* receiver to sender: what it has taken, so that more may come */ \
    X(STOP)              /* shell to core: finish what is in flight, then outbox_stopped() */ \
    /* terms and votes: docs/internals/consensus.md */ \
    X(FENCE)             /* election to replicator: from now on refuse everything of lower terms */ \
    X(FENCED)            /* replicator to election: it does, and the log ends here */ \
    X(OPEN)              /* election to replicator: the term is on the disk, its appends may be taken */ \
    X(LEAD)              /* election to replicator: this member has won the term */ \
    X(STEP_DOWN)         /* election to replicator: lead no longer */ \
    X(QUERY_POS)         /* election to replicator: where does the log end? */ \
    X(POS)               /* replicator to election: there */ \
    X(HARDSTATE)         /* election to wal_writer: make this term and vote durable */ \
    X(HS_DURABLE)        /* wal_writer to election: they are */ \
    X(HIGHER_TERM)       /* replicator to election: a member has spoken of a term above the fence */ \
    X(LEADER_SEEN)       /* replicator to election: the term's leader was heard */ \
    X(QUORUM_SEEN)       /* replicator to election: a quorum has answered this leader */ \
    X(RESIGNED)          /* replicator to election: it has stopped leading by itself */ \
    X(DISK_STALL)        /* replicator to election: the disk hangs, so do not campaign */ \
    X(DISK_OK)           /* replicator to election: it does not hang any more */ \
    X(MEMBERS)           /* replicator to election: the newest configuration in the log */ \
    X(ROLE)              /* election to gateways and lease: who leads which term */ \
    X(DISK_FULL)         /* replicator to applier: no entries follow for now */ \
    X(BEHIND)            /* replicator to gateways and maintenance: messages/behind.h */ \
    /* the log */ \
    X(APPEND_LOG)        /* replicator to wal_writer: write these entries */ \
    X(SNAP_MARK)         /* replicator to wal_writer: the log begins after this snapshot */ \
    X(LOG_DURABLE)       /* wal_writer to replicator: written and synced up to here */ \
    X(READ_LOG)          /* replicator to wal_writer: read committed entries back from the disk */ \
    X(LOG_ENTRIES)       /* wal_writer to replicator: those entries, or none if they are gone */ \
    X(KEEP_LOG)          /* replicator to wal_writer: the oldest entry that a follower needs */ \
    X(COMMITTED)         /* replicator to applier: entries to apply */ \
    /* the store */ \
    X(APPLIED)           /* applier to those who follow its position: it has reached this index */ \
    X(SUBSCRIBE_APPLIED) /* zmq_gateway to applier: tell me APPLIED of every span, or stop that */ \
    X(NOTIFY_APPLIED_AT) /* lease to applier: tell me APPLIED once this index is reached */ \
    X(SUBSCRIBE_EVENTS)  /* watch to applier: send me EVENTS, or stop that */ \
    X(EVENTS)            /* applier to watch: what a span has changed */ \
    X(RESTORED)          /* applier to all that read it: this is the store now */ \
    X(FLUSH)             /* applier to keeper: make the store durable up to this index */ \
    X(FLUSHED)           /* keeper to wal_writer: it is, the log may forget what is below */ \
    X(SETTLE)            /* keeper to applier: what other members say of doubtful rows */ \
    X(HASH)              /* gateways to keeper: hash the store at this revision */ \
    X(HASHED)            /* keeper to gateways: the hash */ \
    X(EXPORT)            /* gateways to keeper: the next piece of the store as etcd's file, or no more */ \
    X(EXPORTED)          /* keeper to gateways: that piece */ \
    X(COMPARE)           /* maintenance to keeper: do the stores of all members hold the same? */ \
    X(COMPARED)          /* keeper to maintenance, and after a start to the applier: whether they do */ \
    X(ALARM_CLEARED)     /* applier to maintenance: this member's NOSPACE alarm was cleared */ \
    /* other members */ \
    X(PEER)              /* to and from peer: what a member says to another, messages/peer/peer_msg.h */ \
    X(PEERS)             /* replicator to peer: whom to talk to */ \
    X(PEER_STATUS)       /* peer to gateways: a member can be reached, or not any more */ \
    X(PEERS_LEVEL)       /* peer to gateways: the feature level that all members have */ \
    X(CONFLICT)          /* replicator to peer, and peer to gateways, maintenance and its shell: messages/peer/conflict.h */ \
    X(PEER_ENDED)        /* peer to election and replicator: a member's process seems to have ended */ \
    X(UNSENT)            /* peer's sockets to peer, peer to replicator: forwards that were never sent */ \
    X(PUBLISHED)         /* applier to peer: members that have published themselves were up once */ \
    X(APPLICATION)       /* peer to replicator: a process asks to join the cluster, or to update its entry */ \
    X(VERDICT)           /* replicator to peer: the leader's decision on an application */ \
    X(OVERVIEW_ASK)      /* gateways to maintenance: what do these members say of themselves? */ \
    X(OVERVIEW)          /* maintenance to gateways: that, of those who have answered */ \
    X(LOAD)              /* gateways to maintenance: samples of the work that clients have caused */ \
    X(KEY_USAGE)         /* gateways to maintenance: connections with a key have opened or closed */ \
    X(TRANSFER)          /* gateways to replicator: hand the leadership to this member */ \
    /* snapshots between members: docs/internals/consensus.md, "Snapshot transfer" */ \
    X(SNAP_READ)         /* replicator to keeper: send the store to this member */ \
    X(SNAP_DONE)         /* keeper to replicator: it was sent, or failed */ \
    X(SNAP_TAKE)         /* replicator to keeper: receive a store from this member */ \
    X(SNAP_DROP)         /* replicator to keeper: a transfer is not wanted any more */ \
    X(SNAP_RECEIVED)     /* keeper to replicator: the store is here, whole and durable */ \
    X(SNAP_INSTALL)      /* replicator to applier: put it in force */ \
    X(SNAP_INSTALLED)    /* applier to replicator: it is in force */ \
    /* requests */ \
    X(PROPOSE)           /* gateways and lease to replicator: entries for the log */ \
    X(REJECTED)          /* replicator to those: not in the log, and why */ \
    X(OUTCOME_UNKNOWN)   /* replicator to those: the leader has changed, they may be in the log or not */ \
    X(RESULT)            /* applier to gateways: the answer of an applied entry */ \
    X(READ)              /* gateways and lease to replicator: from which index on may I read? */ \
    X(READ_AT)           /* replicator to those: from this one on */ \
    X(READ_FAIL)         /* replicator to those: nobody can say, and why */ \
    X(RECALL)            /* replicator to gateways that may read without asking: ask again */ \
    X(RECALLED)          /* gateways to replicator: they do */ \
    /* leases */ \
    X(LEASE_APPLIED)     /* applier to lease: leases were granted, checkpointed or revoked */ \
    X(LEASE_ASK)         /* gateways to lease: keep one alive, how long has one, which are there? */ \
    X(LEASE_ANSWER)      /* lease to gateways: the answer */ \
    X(REPORT)            /* gateways to lease: who holds this lease has done all that a revision asks of it */ \
    X(REPORTS_ASK)       /* gateways to lease: have the holders of these leases reported a revision? */ \
    X(REPORTS)           /* lease to gateways: they have, or some time is over: how far is each? */ \
    /* watches */ \
    X(WATCH_CREATE)      /* gateways to watch: a new watcher of a stream */ \
    X(WATCH_CANCEL)      /* gateways to watch: it ends */ \
    X(WATCH_PROGRESS)    /* gateways to watch: how far has the stream come? */ \
    X(WATCH_CONSUMED)    /* gateways to watch: the client has taken so many bytes */ \
    X(WATCH_CLOSE)       /* gateways to watch: the stream ends with all its watchers */ \
    X(WATCH_OUT)         /* watch to gateways: events and answers for streams */ \
    /* users */ \
    X(TOKENS)            /* applier to gateways: somebody has logged in, or tokens count no more */ \
    X(AUTH_ASK)          /* gateways to auth: hash this password, or check it and make a token */ \
    X(AUTH_ANSWER)       /* auth to gateways: the hash, the token, or why not */ \
    /* actors and the ports of their shells */ \
    X(DISK_WRITE)        /* wal_writer to its files: one batch */ \
    X(DISK_DONE)         /* and back: it is written and synced */ \
    X(LINK)              /* peer to its sockets: connect to this member, or let it go */ \
    X(FRAME)             /* peer to its sockets and back: one frame */ \
    X(CLOSED)            /* its sockets to peer: a connection has ended or cannot be made */ \
    /* between the shells of gRPC gateways */ \
    X(HANDOVER)          /* the first gateway to another, or back: serve this client connection */
/* clang-format on */
