/* sessions_private: the parts of sessions. Pure.
 *   sessions.c        who is there: greeting, heartbeats, messages in and out
 *   session_calls.c   calls: requests in front of the request core and in it, answers
 *   session_disconnect.c what happens to calls when their connection closes
 *   session_joins.c   large responses for clients that accept no parts
 *   session_replies.c the order in which responses leave, and how large ones are split
 *   session_window.c  what is on its way to a client
 *   session_waiting.c requests that wait, and back pressure
 *
 * Invariants:
 * 1. A call is in `slots` and in its session's `calls` from its CALL to its DONE, or the session's end.
 * 2. outstanding = octets sent and not acknowledged + octets of `replies`; outstanding_total is their sum.
 * 3. While anything is in `waiting`, every CALL, DATA and END of that session goes behind it: the order of a
 *    client's requests is kept. Only urgent calls (lease renewals) overtake.
 * 4. The request core is not called from within its sink. */
#pragma once

#include <sys/queue.h>

#include "actors/gateway/api/id_map.h"
#include "actors/gateway/zmq/fifo.h"
#include "actors/gateway/zmq/sessions.h"
#include "base/containers/table.h"
#include "messages/zmq/native_pace.h"
#include "net/zmtp/zmtp_server.h"

typedef struct session session_t;
typedef struct session_join session_join_t;

/* Control messages, and REPLYs and DONEs before they are sent. */
typedef struct {
    native_header_t header; /* octets: filled in when it is sent */
    bytes_t *body;
    bool is_produced_part; /* it came through sessions_part, or is a response of a Watch */
} session_out_t;

/* REPLYs and DONEs that have not been sent completely. */
typedef struct {
    fifo_t urgent, ordinary; /* session_out_t */
    fifo_t lanes;            /* calls whose response is being sent in parts, served round robin */
    id_map_t lane_by_id;
    uint64_t octets;        /* a response counts in full until its last piece is taken */
    uint64_t small_octets;  /* taken from `ordinary` since the last part */
    size_t dones;           /* how many of them are DONEs */
    const bytes_t *largest; /* the largest body that is being sent in parts, or NULL; borrowed */
} session_replies_t;

/* One message taken from session_replies_t. */
typedef struct {
    session_out_t out;
    size_t whole_bytes; /* size of the queued body that this message completes, or 0 */
} session_piece_t;

/* The PARTs that have arrived for a client's next large CALL. */
typedef struct {
    uint64_t id;  /* the client's call id; 0 = none */
    size_t bytes; /* received; more than body.len if a limit was exceeded */
    buf_t body;
    bool is_admitted; /* until then, its client is slowed down */
} session_upload_t;

/* A REPLY or DONE on its way to the client. */
typedef struct {
    uint64_t end;  /* octets of the session up to and with it */
    uint64_t call; /* of the stream that goes on then; 0 = none */
    size_t bytes;  /* of its body */
} session_sent_t;

/* The memory that a session without accepts_parts holds for its one large response. */
typedef struct {
    size_t bytes;           /* 0 = none */
    const bytes_t *message; /* borrowed; NULL once the transport has it */
    uint64_t queued_us;     /* when it was complete; 0 = it is still being joined */
    uint64_t end;           /* as in session_sent_t; 0 = the transport does not have it yet */
} session_large_t;

/* A request in front of the request core. */
typedef struct {
    uint64_t call;
    bool begins, ends;
    bytes_t *body; /* NULL = none */
} session_request_t;

struct session {
    bool is_abandoned; /* its remaining calls run to completion, and responses are discarded */
    uint64_t number;   /* api_call_t.connection; a second HELLO keeps it */
    bytes_t *route;
    uint64_t route_hash;
    size_t index; /* in sessions->list */
    uint64_t hello;
    bool greeted;         /* WELCOME is on its way */
    bool awaits_history;  /* it wants another WELCOME once the cluster has a history ID */
    bool leaves_on_stop;  /* it wants another WELCOME when the member stops */
    uint64_t used_us;     /* the time of its latest HELLO or CALL */
    uint64_t leave_by_us; /* set when the member stops; 0 = at once */
    uint64_t heartbeat_us, heard_us, asked_us;
    bytes_t *client_version; /* or NULL */
    bytes_t *user;           /* of its certificate, or NULL */
    bytes_t *token;          /* of the user that has logged in; NULL = nobody has */
    char *address;           /* NULL = nobody asks for it */
    id_map_t calls;          /* by the client's id: slot + 1 */

    fifo_t control;            /* session_out_t: leaves at once */
    session_replies_t replies; /* leave as the window allows */
    bool retries, recalls;     /* as in quoral.Hello */
    bool accepts_parts;
    native_pace_t pace; /* used only with accepts_parts */
    session_upload_t upload;
    bool is_in_uploads;
    bool has_leases; /* it has granted or renewed one */
    uint64_t sent, acknowledged;
    uint64_t probed;      /* `sent` at the last PING that asked for an acknowledgement */
    fifo_t on_the_way;    /* session_sent_t */
    fifo_t unreported;    /* session_sent_t: parts that are reported when acknowledged */
    size_t parts_bytes;   /* `unreported` of all its calls, with accepts_parts */
    size_t joining_bytes; /* of all its calls */
    size_t burst_bytes;   /* sent since another session had a turn */
    session_large_t large;
    fifo_t waiting; /* session_request_t */
    size_t waiting_bytes;
    size_t pongs_owed;  /* delayed to slow the client down */
    bool is_paused;     /* its connection is not being read */
    bool is_backlogged; /* see api_set_backlogged */
    size_t reads_open;  /* calls with `is_read` */
    uint64_t
        read_octets; /* what one of them answers, most likely: the last ones, the largest at once */

    bool dirty; /* may have something to send */
    TAILQ_ENTRY(session) dirty_link;
};

/* A call: its id at the request core is its slot's number and, above it, how often the slot has been used. */
typedef struct {
    session_t *session; /* NULL = free */
    uint32_t generation, next_free;
    uint64_t id; /* the client's */
    method_t method;
    unsigned flags;
    uint64_t deadline_us;
    bool begun;     /* the request core knows it */
    bool closed;    /* its client has nothing more to say */
    bool is_urgent; /* its requests and responses overtake those of other calls */
    bool is_read;   /* a range in the request core that may still return a whole response */
    bool has_parts; /* a response has been announced with sessions_begin_parts */
    bool is_in_joins;
    uint32_t waiting;      /* its requests in the session's `waiting` */
    response_ends_t parts; /* for the slow request log */
    size_t parts_left;     /* bytes of the announced response that have not been produced */
    size_t unreported;     /* bytes of its parts that api_call_sent has not reported */
    size_t joining_bytes;  /* allocated for `join`, unless the response is large */
    session_join_t *join;  /* or NULL */
    bytes_t *answer;       /* of a call with one answer: leaves with its DONE */
    bytes_t *asked;        /* its request, for those who are told of slow ones; or NULL */
    uint64_t asked_us;
} session_call_t;

#define SLOT_NONE UINT32_MAX

/* For who has no session. */
typedef struct {
    bytes_t *route;
    native_header_t header;
    bytes_t *text;
} stray_t;

struct sessions {
    sessions_cfg_t cfg;    /* without the URLs */
    bytes_t *welcome_urls; /* encoded fields */
    metrics_t *metrics;
    sessions_log_t log;
    sessions_transport_t transport;
    api_t *api;
    bool is_ready, is_stopping;
    bool touched; /* the request core was given something since the last tick */
    uint64_t now_us;
    table_t by_route;
    id_map_t by_number;
    /* An item of `by_route`, or NULL. It saves hashing the route of consecutive messages. */
    session_t *last_found;
    session_t **list;
    size_t count, capacity;
    uint64_t last_number; /* of a session */
    uint64_t next_tick_us;
    TAILQ_HEAD(, session) dirty;
    fifo_t strays;        /* stray_t */
    bytes_t *stray_route; /* of the one taken last */
    session_t *sending;   /* whose message was taken last; NULL = a stray's */
    uint64_t outstanding_total;
    size_t waiting_total; /* bytes */
    fifo_t joins; /* uint64_t: ids of calls with `is_in_joins`, oldest first; some may have ended */
    size_t upload_total; /* bytes kept in all session_upload_t */
    size_t admitted_uploads;
    fifo_t uploads; /* uint64_t: numbers of sessions with `is_in_uploads`, oldest first */
    uint64_t uploads_advanced_us, joins_advanced_us;
    session_call_t *slots;
    size_t slot_capacity;
    uint32_t slots_used, slot_free;
    size_t call_count, waiting_count;
};

/* ---- sessions.c ---- */
/* Returns NULL if no session has this route. */
session_t *session_find(sessions_t *self, slice_t route);
/* Cancels the session's calls and frees it. */
void session_end(sessions_t *self, session_t *session);
void session_clear_dirty(sessions_t *self, session_t *session);
void session_mark_dirty(sessions_t *self, session_t *session);
void session_control(sessions_t *self, session_t *session, const native_header_t *header,
                     bytes_t *body);
void session_welcome(sessions_t *self, session_t *session);
/* Answers a message that is not understood, and counts it. */
void session_refuse(sessions_t *self, session_t *session, uint64_t call, native_error_t error);

/* ---- session_calls.c ---- */
void session_on_call(sessions_t *self, session_t *session, const native_message_t *message);
void session_on_data(sessions_t *self, session_t *session, const native_message_t *message);
void session_on_part(sessions_t *self, session_t *session, const native_message_t *message);
void session_drop_upload(sessions_t *self, session_t *session);
void session_on_end(sessions_t *self, session_t *session, uint64_t call);
void session_on_cancel(sessions_t *self, session_t *session, uint64_t call);
void session_on_recall(sessions_t *self, session_t *session);
/* Without a leader, a write can wait behind reads until its deadline, and the request core never sees it. The first
 * returns when such a call is due to end with API_NOT_SENT, or DEADLINE_NONE. The second ends those that are due, and
 * returns when the next one is. */
uint64_t session_return_due_us(const sessions_t *self, const session_call_t *call);
uint64_t session_return_due_writes(sessions_t *self, session_t *session);
/* Ends a call from our side, also at the request core. */
void session_end_call(sessions_t *self, uint64_t id, grpc_code_t code, const char *text);
/* Hands a request to the request core. Takes what it holds. */
void session_deliver(sessions_t *self, session_request_t *request);
/* Cancels the session's calls: all of them, or only those that are useless without a client to receive the result.
 * These include writes that have been applied and only produce their response. */
void session_drop_calls(sessions_t *self, session_t *session, bool only_useless);
/* NULL when the call is gone. */
session_call_t *session_call_find(const sessions_t *self, uint64_t call);
uint64_t session_call_id(const sessions_t *self, const session_call_t *call);
/* Whether the client's open call `id` is urgent. */
bool session_is_urgent(const sessions_t *self, const session_t *session, uint64_t id);

/* ---- session_disconnect.c ---- */
/* Discards the output of an abandoned session, and ends the session after its last call. Ending it any earlier would
 * cancel writes that still wait for the member to become ready, or for a leader. */
void session_advance_abandoned(sessions_t *self, session_t *session);

/* ---- session_joins.c ---- */
void session_join_begin(sessions_t *self, session_call_t *call, uint64_t id, size_t len);
/* Takes the part. Returns the whole response, which the caller owns, once `parts_left` is 0, and NULL before. */
bytes_t *session_join_add(sessions_t *self, session_call_t *call, bytes_t **part_p);
/* Frees what an ending call holds, except for `answer` itself. */
void session_join_drop(session_call_t *call);
/* Forgets the session's large response. If the transport still holds it, closes the connection to free its memory. */
void session_drop_large(sessions_t *self, session_t *session);
/* Allocates memory for the responses that may have it now, and lets the request core continue them. */
void session_joins_advance(sessions_t *self);
uint64_t session_joins_deadline(const sessions_t *self);

/* ---- session_replies.c ---- */
void session_replies_init(session_replies_t *self);
/* Drops everything and frees all memory. The queue can be used again. */
void session_replies_clear(session_replies_t *self);
/* Takes the body. */
void session_replies_add(session_replies_t *self, const session_out_t *out, bool is_urgent);
/* Each takes the next message, whose body the caller then owns, or returns false. Urgent ones must be taken first. */
bool session_replies_take_urgent(session_replies_t *self, session_piece_t *piece);
bool session_replies_take(session_replies_t *self, bool accepts_parts, session_piece_t *piece);
/* Drops the unsent responses of the open call `id`. A failure must follow, since one may have been sent in part. */
void session_replies_drop(session_replies_t *self, uint64_t id);
/* If the result of call `id` is being sent in parts, replaces the remainder with DONE CANCELLED. */
void session_replies_cancel(session_replies_t *self, uint64_t id);

/* ---- session_stop.c ---- */
/* Returns true if the member is stopping, and the client's time to leave is over. */
bool session_is_overstaying(const sessions_t *self, const session_t *session);
/* Closes those of these sessions that have received all their responses. */
void session_close_overstaying(sessions_t *self);

/* ---- session_window.c ---- */
/* Bytes that count against the session's window: unacknowledged and unsent responses. The largest response that is
 * being split is exempt, and so are parts for which the request core still accounts. A long download therefore does not
 * block the client's other calls. */
uint64_t session_outstanding(const session_t *session);
/* Returns the size of each session's window, which shrinks while memory is scarce. */
uint64_t session_window(const sessions_t *self);
/* Asks for an acknowledgement if a shrunken window is full. The client only knows the window of its WELCOME. */
void session_probe(sessions_t *self, session_t *session);
/* Whether the session may be given more responses. */
bool session_has_window(const sessions_t *self, const session_t *session);
/* Whether the session can continue only after its client has acknowledged responses. */
bool session_awaits_acknowledgement(const sessions_t *self, const session_t *session);
/* The client no longer wants the result of its call `id`, which has already finished. */
void session_cancel_answer(sessions_t *self, session_t *session, uint64_t id);
/* The client is canceling its open call `id`, and no longer wants the responses that are still queued. */
void session_drop_answers(sessions_t *self, session_t *session, uint64_t id);
/* May this request of the session go to the request core now? */
bool session_admits(const sessions_t *self, const session_t *session,
                    const session_request_t *request);
/* A range has been answered, or was begun and is no more (0 octets). */
void session_read_ended(session_t *session, uint64_t octets);
/* Sends a PART, REPLY or DONE, and takes the body. `call` resumes when the client has received it; 0 = none. */
void session_answer(sessions_t *self, session_t *session, session_out_t out, uint64_t call);
/* The client says it has received so much. NATIVE_OK or NATIVE_BAD_OCTETS. */
native_error_t session_acknowledge(sessions_t *self, session_t *session, uint64_t octets);
/* The next answer that may be sent; false = none. Its octets are counted as sent. */
bool session_take_answer(sessions_t *self, session_t *session, session_out_t *out);
/* Its client is gone: nobody takes answers, and no request has to wait for that. */
void session_take_all(sessions_t *self, session_t *session);
/* Forgets everything on its way. */
void session_drop_window(sessions_t *self, session_t *session);

/* ---- session_waiting.c ---- */
/* Queues a request behind those that wait. Returns NULL, or the reason for refusing it; the caller then keeps it. */
const char *session_wait(sessions_t *self, session_t *session, const session_request_t *request);
/* Lets requests that wait go on as far as there is room. */
void session_release(sessions_t *self, session_t *session);
void session_on_ping(sessions_t *self, session_t *session);
/* Queues the upload that the session has begun for admission. */
void session_queue_upload(sessions_t *self, session_t *session);
/* Admits uploads in their order, as far as memory allows. */
void session_uploads_advance(sessions_t *self);
/* Sends the PONGs that need no longer be delayed, and pauses or resumes the connection. */
void session_update_pressure(sessions_t *self, session_t *session);
void session_drop_waiting(sessions_t *self, session_t *session);
