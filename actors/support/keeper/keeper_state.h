/* keeper_state: the keeper's inside, shared by the files of this folder. */
#pragma once

#include "actors/support/keeper/agreement.h"
#include "actors/support/keeper/keeper.h"
#include "messages/log_limiter.h"
#include "messages/limits.h"
#include "store/mvcc/maintenance/difference.h"
#include "store/etcd/export.h"
#include "store/mvcc/mvcc_read.h"
#include "store/mvcc/maintenance/snapshot_stream.h"

/* On a long link, a snapshot's window grows beyond LIMIT_SNAPSHOT_WINDOW chunks, up to these bounds. A receiver whose
 * disk stalls holds the whole window, so it must fit into the smallest budget, and into the credit between the peer
 * actor and the keeper of every release. */
enum {
    SEND_WINDOW_CHUNKS = 32,
    SEND_WINDOW_BYTES = 8 << 20,
};

/* One view of the store that long work reads. */
typedef struct {
    shared_t *store;
    kv_snapshot_t *snapshot;
    const kv_reader_t *reader;
    mvcc_head_t head;
} keeper_view_t;

/* A snapshot on its way to a member. */
typedef struct {
    uint64_t id, member, term;
    keeper_view_t view;
    bytes_t *configuration;
    snapshot_reader_t *reader;
    bytes_t
        *window[SEND_WINDOW_CHUNKS]; /* chunks first_seq .. read_seq - 1, by seq modulo its size */
    uint64_t first_seq;              /* not acknowledged yet */
    uint64_t send_seq;               /* to be sent next; goes back to send again */
    uint64_t read_seq;               /* to be read next */
    bool is_accepted;                /* the first chunk was asked for */
    bool is_read;                    /* the last chunk is in the window */
    bool is_taken;                   /* all have come: the other side installs what it has got */
    uint64_t progress_us;            /* when the other side last got further */
    uint64_t again_us;               /* when to repeat the announcement, or to send a probe */
    uint64_t began_us;
    size_t chunk_bytes; /* the size of the next chunk */
    /* Loss detection. Announcements, chunks and probes are numbered from 1 in the order of sending. */
    uint64_t sent;     /* the number of the latest message */
    uint64_t answered; /* the messages up to this number have been answered or lost */
    struct {
        uint64_t first, latest;    /* 0 = not sent yet */
        uint64_t first_us;         /* when the first one was sent */
        size_t held_bytes;         /* the bytes in `window` once this chunk had been added */
    } numbers[SEND_WINDOW_CHUNKS]; /* of the messages that carried each chunk in `window` */
    size_t chunk_bytes_max;
    size_t held_bytes;                     /* of the chunks in `window` */
    size_t window_bytes, window_bytes_max; /* see adapt_window */
    uint64_t fastest_us;                   /* the shortest round trip of a chunk */
} send_t;

typedef enum {
    RECEIVE_NOTHING,
    RECEIVE_CHUNKS,
    RECEIVE_COMPLETE,  /* the last chunk is acknowledged before the slow steps below begin */
    RECEIVE_DIFFERING, /* it replaces a store that differs, and is compared with that */
    RECEIVE_SEALING,   /* complete, and the store could not be flushed yet */
    RECEIVE_INSTALLING /* complete and handed over; done with RESTORED, or ended by SNAP_DROP */
} receive_state_t;

typedef struct {
    receive_state_t state;
    uint64_t id, member, term, index, log_term;
    bytes_t *configuration;
    uint64_t generation;
    shared_t *store;
    uint64_t latest_ms;        /* nothing in the store has a later time */
    snapshot_writer_t *writer; /* RECEIVE_CHUNKS */
    /* RECEIVE_DIFFERING */
    keeper_view_t own;
    kv_snapshot_t *received;
    difference_t *difference; /* NULL: the old store cannot be read */
    uint64_t differ_until_us;
    uint64_t next_seq;
    uint64_t floor_bytes; /* of disk space that must stay free */
    uint64_t began_us, progress_us;
    uint64_t seal_us; /* RECEIVE_SEALING: when to try again */
    bool ack_due;
    /* The last one that was installed: its acknowledgement may have been lost. */
    uint64_t done_id, done_member;
    /* After a snapshot did not fit on the disk, new ones are refused until this time. */
    uint64_t refuse_until_us;
} receive_t;

/* Chunks and probes that have not been handled yet, in the order of their arrival. */
typedef struct {
    msg_peer_t items[LIMIT_SNAPSHOT_WINDOW];
    size_t count;
} chunk_queue_t;

typedef struct {
    uint64_t req_id;
    actor_id_t
        from; /* ACTOR_PEER: a member asks; ACTOR_KEEPER: to compare this store with the others' */
    uint64_t member;
    uint64_t index; /* of a member: to be applied first */
    int64_t revision;
} hash_request_t;

/* Requests wait in order; the first one is being worked on when there is a hasher. */
typedef struct {
    hash_request_t items[LIMIT_HASHES];
    size_t count;
    keeper_view_t view;
    mvcc_hasher_t *hasher;
    uint64_t open_subs; /* of the hashed revision, if a copy from etcd may still add more; else 0 */
} hashes_t;

/* The store as etcd's file, on its way to who has asked. */
typedef struct {
    actor_id_t from;
    uint64_t id;    /* 0 = free */
    bool is_wanted; /* the next piece */
    bool is_read;   /* the file's buffer holds the last piece */
    keeper_view_t view;
    etcd_export_t *file; /* NULL: not begun */
    size_t piece_bytes;
    msg_increment_t increment;
} export_t;
/* The gRPC gateways share LIMIT_EXPORTS, but the end of one's export may arrive after the start of another's. */
enum { EXPORTS = GATEWAYS_MAX * LIMIT_EXPORTS };

/* Whether all members' stores hold the same. */
typedef struct {
    agreement_answer_t *answers; /* of each member, the own one first; NULL = none is open */
    size_t count;
    uint64_t id;    /* of the question */
    uint64_t index; /* applied when it was asked */
    int64_t revision;
    uint64_t last_repair; /* index of the last one that this store knows of */
    uint64_t began_us, heard_us;
    uint64_t own_us;     /* what the own hash took */
    uint64_t again_us;   /* when to ask those who have not answered */
    bool is_supported;   /* the cluster's feature level allows the check */
    bool is_realigned;   /* some members have been asked for a second hash */
    bool is_awaited;     /* the applier keeps the store from clients until it gets COMPARED */
    bool is_unverified;  /* ... because it was restored and has not been checked since */
    bool is_wanted;      /* a difference was noticed, so the keeper starts a check on its own */
    uint64_t next_us;    /* the earliest start of a check that is awaited or wanted */
    log_limiter_t noted; /* limits how often a restore mismatch is logged */
    msg_snap_t repair;   /* a store that may be sent if it is what most have; id 0 = none */
} compare_t;

/* The open question about doubtful rows (store/migrate/unverified.h). */
typedef struct {
    uint64_t id;    /* of the last question */
    bytes_t *rows;  /* NULL = none is open */
    uint64_t index; /* applied in the store that it was read from, and by those who have answered */
    uint64_t since; /* the lowest index that was applied by one of those */
    uint64_t revision; /* at which the feature level was raised */
    bool is_answered;  /* by a member that agrees about it */
    int8_t *balance;   /* of each row: members that lack it, less those that have it */
    uint64_t *unheard; /* other members that have not answered */
    size_t unheard_count;
    buf_t last;               /* row: the next question begins behind it */
    uint64_t next_us;         /* when to ask */
    bool is_told;             /* the log has it that nobody can be asked */
    bool has_told_difference; /* ... and that members have come apart */
} unverified_query_t;

/* A generation that is not needed any more, but that somebody may still read. */
typedef struct {
    shared_t *store;
    uint64_t generation;
} retired_t;

struct keeper {
    keeper_cfg_t cfg;
    metrics_t *metrics;
    snapshot_member_metrics_t uncounted; /* when nobody looks */
    shared_t *store;                     /* holds a kv_t; NULL until the first RESTORED */
    uint64_t generation;                 /* its number */
    bool is_flush_asked;                 /* and not done */
    uint64_t asked;                      /* highest index a FLUSH asked for */
    uint64_t flushed;                    /* highest index answered */
    uint64_t flush_again_us; /* the last flush could not begin: when to try again; else 0 */
    bool is_broken;
    send_t *sends[LIMIT_SNAPSHOT_SENDS]; /* NULL = free */
    receive_t receive;
    chunk_queue_t chunks;
    hashes_t hashes;
    export_t exports[EXPORTS];
    unverified_query_t doubts;
    compare_t compare;
    uint32_t restore_id; /* of the store in force; 0 = none */
    bool is_in_repair;   /* the store in force differs from what most members have */
    bool lacks_room;     /* for another one, and the log has it */
    retired_t *retired;  /* at most one per installation whose old store somebody reads */
    size_t retired_count, retired_capacity;
    uint64_t retire_us; /* when to look at them again */
    size_t turn;        /* whose turn it is to do long work: a send, HashKV, or what was received */
    bool peer_has_room; /* at the end of the last burst */
};

/* ---- keeper.c ---- */
#define KEEPER_PUT_OFF "cannot flush the store: not enough disk space, inodes or file descriptors"
/* The environment is broken. Takes `text`, which may be NULL: then why is the store's last error. */
void keeper_fail(keeper_t *self, outbox_t *out, const char *what, const kv_t *kv, char *text);
/* Of self->store, which is there. 0 or < 0. */
int view_open(keeper_view_t *view, shared_t *store) __attribute__((warn_unused_result));
void view_close(keeper_view_t *view);
/* The generation goes once nobody holds its store. Takes the reference. */
void keeper_retire(keeper_t *self, shared_t **store_p, uint64_t generation);
/* Where transfers to and from the member are counted; never NULL. */
snapshot_member_metrics_t *keeper_counts(keeper_t *self, uint64_t member);
void keeper_say(outbox_t *out, uint64_t member, peer_msg_t *content);

/* ---- keeper_send.c ---- */
void send_on_read(keeper_t *self, const msg_snap_t *read, uint64_t now_us, outbox_t *out);
/* Nothing was sent. `differs`: as in msg_snap_t. */
void send_refuse(const msg_snap_t *read, bool differs, outbox_t *out);
void send_on_drop(keeper_t *self, const msg_snap_t *drop, uint64_t now_us, outbox_t *out);
void send_on_ack(keeper_t *self, uint64_t member, const peer_snap_ack_t *ack, uint64_t now_us,
                 outbox_t *out);
/* Sends what is due and ready, gives up those that are silent. */
void send_tick(keeper_t *self, uint64_t now_us, outbox_t *out);
/* Reads a chunk for the send in this slot. False: there is nothing to do. */
bool send_can_work(const keeper_t *self, size_t slot);
void send_work(keeper_t *self, size_t slot, uint64_t now_us, outbox_t *out);
uint64_t send_deadline(const keeper_t *self);
void send_deinit(keeper_t *self);

/* ---- keeper_receive.c ---- */
void receive_on_take(keeper_t *self, const msg_snap_t *take, uint64_t now_us, outbox_t *out);
void receive_on_drop(keeper_t *self, const msg_snap_t *drop);
/* Queues a chunk for receive_work. Takes peer->content. */
void receive_on_chunk(keeper_t *self, msg_peer_t *peer, uint64_t now_us, outbox_t *out);
/* Handles one queued chunk, or checks some rows of a complete snapshot and hands it over at the end. */
bool receive_can_work(const keeper_t *self);
void receive_work(keeper_t *self, uint64_t now_us, outbox_t *out);
/* A store is in force. True: it is the one that was received, whose number is now self->generation. */
bool receive_on_restored(keeper_t *self, const shared_t *store, outbox_t *out);
void receive_tick(keeper_t *self, uint64_t now_us, outbox_t *out);
uint64_t receive_deadline(const keeper_t *self);
void receive_deinit(keeper_t *self);

/* ---- keeper_unverified.c ---- */
/* Another store is in force. */
void unverified_on_restored(keeper_t *self);
void unverified_on_query(keeper_t *self, uint64_t member, const peer_msg_t *msg, outbox_t *out);
void unverified_on_response(keeper_t *self, uint64_t member, const peer_doubts_t *answer,
                            uint64_t now_us, outbox_t *out);
void unverified_tick(keeper_t *self, uint64_t now_us, outbox_t *out);
uint64_t unverified_deadline(const keeper_t *self);
void unverified_deinit(keeper_t *self);

/* ---- keeper_differ.c ---- */
/* For a store beside the one in force, which is kept. Says why not. */
bool differ_has_disk_space(keeper_t *self, outbox_t *out);
/* Whether the received store lacks the last write of the active one. Logs it if so. */
bool differ_finds_lost_write(keeper_t *self, outbox_t *out);
/* Of the received store and the one in force. */
void differ_begin(keeper_t *self, uint64_t now_us);
/* 0: the list is written; MVCC_MORE_WORK; < 0: the keeper is broken. */
int differ_work(keeper_t *self, uint64_t now_us, outbox_t *out);
void differ_end(receive_t *receive);

/* ---- keeper_compare.c ---- */
/* self->store is the store that the member has started with, and has applied `index` after the WAL replay. */
void compare_on_start(keeper_t *self, uint64_t index, outbox_t *out);
/* self->store is now a snapshot from another member. */
void compare_on_replaced(keeper_t *self, outbox_t *out);
void compare_begin(keeper_t *self, uint64_t now_us, outbox_t *out);
/* Looks at the restore id in another member's HASH; keeper_hash.c computes the response. */
void compare_on_question(keeper_t *self, uint64_t member, const peer_hash_t *asked, uint64_t now_us,
                         outbox_t *out);
/* Returns whether the member has ever been found to differ. It exits if that happens again, so every snapshot for it
 * is compared first. That includes a member that has fallen behind before it could apply its own repair entry. */
bool compare_was_repaired(const keeper_t *self, uint64_t member);
/* A member that differs is to get this store, if that is what most members have. */
void compare_on_repair(keeper_t *self, const msg_snap_t *read, uint64_t now_us, outbox_t *out);
void compare_on_drop(keeper_t *self, const msg_snap_t *drop);
void compare_on_answer(keeper_t *self, uint64_t member, const peer_hash_t *hash, uint64_t now_us,
                       outbox_t *out);
void compare_tick(keeper_t *self, uint64_t now_us, outbox_t *out);
uint64_t compare_deadline(const keeper_t *self);
void compare_deinit(keeper_t *self);

/* ---- keeper_report.c ---- */
/* Logs the result of the open check and sets its metrics. */
void report_verdict(keeper_t *self, const agreement_verdict_t *verdict, outbox_t *out);
/* Logs that another member was restored from different data than this one. */
void report_restore_mismatch(keeper_t *self, uint64_t member, uint64_t restore_id, uint64_t now_us,
                             outbox_t *out);
/* Logs why this member does not serve clients yet. */
void report_not_serving(const agreement_verdict_t *verdict, outbox_t *out);

/* ---- keeper_hash.c ---- */
void hash_on_request(keeper_t *self, const msg_t *msg, outbox_t *out);
void hash_on_question(keeper_t *self, uint64_t member, const peer_hash_t *asked);
/* For compare_on_answer. False: too many wait. */
bool hash_own(keeper_t *self, uint64_t id, int64_t revision);
bool hash_can_work(const keeper_t *self);
void hash_work(keeper_t *self, uint64_t now_us, outbox_t *out);
void hash_deinit(keeper_t *self);

/* ---- keeper_export.c ---- */
void export_on_request(keeper_t *self, const msg_t *msg);
bool export_can_work(const keeper_t *self, size_t slot);
void export_work(keeper_t *self, size_t slot, outbox_t *out);
void export_deinit(keeper_t *self);
