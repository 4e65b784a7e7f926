/* A member proposes a write again once the committed log proves that its earlier copy is lost
 * (actors/replicator/replicator_outcome.c, actors/gateway/api/core/api_write_turns.c). One ZeroMQ session pipelines
 * one or two WRITES through that member, which sends up to FORWARDS forwards in MAXT terms.
 *
 *   W1  No write is committed twice.
 *   W2  A write that is reported as not applied is never committed.
 *   W3  A write that was lost and then succeeds is not committed after a later write of its session.
 *   W4  With ELECTIONS, where nothing else goes wrong, every write succeeds.
 *
 * Raft is assumed. A new leader starts from any prefix of an earlier leader's log that includes the committed entries.
 * OLD allows leaders of an earlier release. The other switches each disable one rule, as cases.py describes. */
#ifdef ELECTIONS
#define FAULTS false
#else
#define FAULTS true
#endif
#ifndef OTHERS
#define OTHERS 0 /* uncommitted entries of other members in the first leader's log */
#endif

#define LEN (OTHERS + FORWARDS + MAXT)
#define NEVER 255

/* Writes, forwards, terms and log indexes count from 1. Write 0 stands for any other entry. */
typedef log_t { byte last; byte terms[LEN + 1]; byte writes[LEN + 1] }

/* The leaders, by term. An old one does not set binds_forwards. */
log_t logs[MAXT + 1];
byte last_id[MAXT + 1];
bool is_old[MAXT + 1];
byte term = 1, commit, held;

/* The network, by forward. Whatever was sent may arrive at any time, repeatedly, or never. */
byte sent_term[FORWARDS + 1], sent_write[FORWARDS + 1], acked_index[FORWARDS + 1];
bool is_refused[FORWARDS + 1];

/* The replicator. */
byte fence = 1, delivered, forward_id, unseen_id, kept_term;
bool is_open[FORWARDS + 1];
byte proof_index[FORWARDS + 1];

/* The gateway. Results come from the applier and refusals from the replicator, so replies arrive in any order. */
mtype = { QUEUED, IN_FLIGHT, APPLIED, REFUSED, LOST, UNKNOWN };
chan proposals = [WRITES] of { byte, byte };
mtype call[WRITES + 1] = QUEUED;
mtype reply[WRITES + 1];
bool was_lost[WRITES + 1];
byte known_term = 1, write_term, in_flight, newest_answered, newest_unknown;

byte place[WRITES + 1]; /* the index at which each write is committed */
hidden byte i, j, found, batch_write, batch_term;

inline check() {
    for (j : 1 .. WRITES) {
        assert(call[j] != REFUSED || !place[j]); /* W2 */
        assert(FAULTS || (call[j] != REFUSED && call[j] != UNKNOWN)) /* W4 */
    }
    assert(!was_lost[1] || call[1] != APPLIED || !place[WRITES] || place[1] <= place[WRITES]); /* W3 */
#ifdef GOAL
    assert(!(was_lost[1] && was_lost[WRITES] && call[1] == APPLIED && call[WRITES] == APPLIED)) /* GOAL */
#endif
}

/* ---- leaders ---- */

inline append(t, what) {
    logs[t].last++;
    logs[t].terms[logs[t].last] = t;
    logs[t].writes[logs[t].last] = what
}

/* By the Log Matching Property (Raft paper, 5.3), one entry shows whether a log has all committed entries. */
#define may_elect(t, n) (term < MAXT && t <= term && commit <= n && n <= logs[t].last && \
                         logs[t].terms[commit] == logs[term].terms[commit])

inline elect(t, n, old) {
    term++;
    is_old[term] = old;
    logs[term].last = n;
    for (i : 1 .. n) { logs[term].terms[i] = logs[t].terms[i]; logs[term].writes[i] = logs[t].writes[i] }
    append(term, 0);
    printf("leader %d starts with %d entries of leader %d\n", term, n, t)
}

inline commit_next() {
    commit++;
    found = logs[term].writes[commit];
    printf("leader %d commits write %d at %d\n", term, found, commit);
    assert(!place[found]); /* W1 */
    place[found] = (found -> commit : 0);
    check()
}

#ifdef ANYORDER
#define is_new(id) (sent_term[id] && !acked_index[id] && !is_refused[id] && held != id)
#else
#define is_new(id) (sent_term[id] && id > last_id[sent_term[id]])
#endif
#define is_next(id) (sent_term[id - 1] != sent_term[id] || last_id[sent_term[id]] == id - 1)
#ifdef HELD
#define may_hold(id) true
#else
#define may_hold(id) is_old[sent_term[id]]
#endif

/* ---- the replicator ---- */

inline close(id, outcome) {
    is_open[id] = false;
    proof_index[id] = 0;
    reply[sent_write[id]] = outcome
}

#ifdef TRUSTOLD
#define is_provable(id) (id > unseen_id)
#else
#define is_provable(id) (id > unseen_id && !is_old[sent_term[id]])
#endif

/* Ends each open forward i that meets the condition. */
#define close_if(condition, outcome) \
    for (i : 1 .. forward_id) { if :: is_open[i] && (condition) -> close(i, outcome) :: else fi }; skip
#define end_unmatched(condition) close_if(condition, (is_provable(i) -> LOST : UNKNOWN))
#ifdef ACKALONE
#define settle_acknowledged() end_unmatched(proof_index[i] && proof_index[i] != NEVER)
#else
#define settle_acknowledged() end_unmatched(proof_index[i] && proof_index[i] <= delivered)
#endif

inline forward(what) {
    forward_id++;
    sent_term[forward_id] = fence;
    sent_write[forward_id] = what;
    is_open[forward_id] = (what != 0);
    printf("member sends write %d as forward %d in term %d\n", what, forward_id, fence)
}

inline dispatch() {
    proposals ? batch_write, batch_term;
    if
#ifndef STALEBATCH
    :: batch_term <= kept_term -> reply[batch_write] = REFUSED
#endif
    :: else -> forward(batch_write)
    fi
}

inline deliver() {
    delivered++;
    printf("member delivers entry %d\n", delivered);
    end_unmatched(sent_term[i] < logs[term].terms[delivered]);
    found = 0;
    for (i : 1 .. forward_id) {
        found = (is_open[i] && sent_term[i] == logs[term].terms[delivered] &&
                 sent_write[i] == logs[term].writes[delivered] -> i : found)
    }
    end_unmatched(i < found);
    close_if(i == found, APPLIED);
    settle_acknowledged()
}

inline raise_fence() {
    close_if(!is_provable(i), UNKNOWN);
#ifdef NOPROOF
    close_if(true, LOST);
#endif
    for (i : 1 .. forward_id) {
        kept_term = (is_open[i] && sent_term[i] == fence -> fence : kept_term);
#ifndef LATERACK
        proof_index[i] = (is_open[i] -> NEVER : 0)
#endif
    }
    fence++;
    printf("member enters term %d\n", fence)
}

inline install_snapshot() {
    printf("member installs a snapshot at %d\n", commit);
    delivered = commit;
#ifndef SNAPSHOT
    unseen_id = forward_id;
    close_if(sent_term[i] < fence, UNKNOWN);
#endif
    settle_acknowledged()
}

/* ---- the gateway ---- */

#ifdef NOHOLD
#define awaits_earlier false
#else
#define awaits_earlier (in_flight && write_term != known_term)
#endif

inline take_turn(w) {
    if
#ifndef OVERTAKEN
    :: was_lost[w] && newest_unknown > w -> call[w] = UNKNOWN
    :: was_lost[w] && newest_unknown <= w && newest_answered > w -> call[w] = REFUSED
#endif
    :: else ->
        write_term = (in_flight -> write_term : known_term);
        in_flight++;
        call[w] = IN_FLIGHT;
        proposals ! w, known_term
    fi;
    check()
}

inline end_flight(w, outcome) {
    printf("gateway learns that write %d is %e\n", w, outcome);
    in_flight--;
    call[w] = outcome;
    if
    :: call[w] == APPLIED -> newest_answered = (w > newest_answered -> w : newest_answered)
#ifndef UNKNOWNLATER
    :: call[w] == UNKNOWN -> newest_unknown = (w > newest_unknown -> w : newest_unknown)
#endif
    :: call[w] == LOST || call[w] == REFUSED ->
        was_lost[w] = was_lost[w] || call[w] == LOST;
        write_term = 0;
        call[w] = QUEUED
    :: else
    fi;
    reply[w] = 0;
    check()
}

/* ---- what can happen ---- */

proctype writer(byte w) {
    do
    :: d_step { call[w] == QUEUED && (w == 1 || call[w - 1] != QUEUED) && !awaits_earlier -> take_turn(w) }
    :: d_step { call[w] == IN_FLIGHT && reply[w] -> end_flight(w, reply[w]) }
    /* The later call times out. The first one's timeout would only end the checks on it. */
    :: d_step { FAULTS && w > 1 && call[w] == IN_FLIGHT -> end_flight(w, UNKNOWN) }
    od
}

proctype network(byte id) {
    do
    :: d_step { is_new(id) && (FAULTS || is_next(id)) ->
         last_id[sent_term[id]] = id;
         append(sent_term[id], sent_write[id]);
         acked_index[id] = logs[sent_term[id]].last;
         printf("leader %d appends forward %d\n", sent_term[id], id) }
    :: d_step { FAULTS && is_new(id) && is_open[id] -> last_id[sent_term[id]] = id; is_refused[id] = true }
    :: d_step { FAULTS && is_new(id) && !held && may_hold(id) -> last_id[sent_term[id]] = NEVER; held = id }
    :: d_step { is_refused[id] && is_open[id] && !proof_index[id] -> close(id, REFUSED) }
    :: d_step { acked_index[id] && sent_term[id] == fence && (FAULTS || (is_open[id] && !proof_index[id])) ->
         printf("member receives the acknowledgment of forward %d\n", id);
         for (i : 1 .. id) { proof_index[i] = (is_open[i] && !proof_index[i] -> acked_index[id] : proof_index[i]) }
         settle_acknowledged() }
    od
}

proctype candidate(byte t; byte n) {
    do
    :: d_step { may_elect(t, n) -> elect(t, n, false) }
#ifdef OLD
    :: d_step { may_elect(t, n) -> elect(t, n, true) }
#endif
    od
}

init {
    byte t, n;
    atomic {
#ifdef OLD
        if :: is_old[1] = true :: skip fi;
#endif
        do :: logs[1].last < OTHERS -> append(1, 0) :: else -> break od;
        for (n : 1 .. WRITES) { run writer(n) }
        for (n : 1 .. FORWARDS) { run network(n) }
        for (t : 1 .. MAXT - 1) { for (n : 0 .. LEN) { run candidate(t, n) } }
    }
    do
    :: d_step { commit < logs[term].last -> commit_next() }
    :: d_step { held && sent_term[held] < term ->
         printf("leader %d appends the held forward %d\n", term, held);
         append(term, sent_write[held]);
         held = 0 }
    :: d_step { nempty(proposals) && forward_id < FORWARDS -> dispatch() }
    :: d_step { delivered < commit && logs[term].terms[delivered + 1] <= fence -> deliver() }
    :: d_step { fence < term -> raise_fence() }
    :: d_step { known_term < fence -> known_term++ }
    :: d_step { FAULTS && forward_id < FORWARDS && is_open[forward_id] && !proof_index[forward_id] -> forward(0) }
    :: d_step { FAULTS && delivered < commit && logs[term].terms[commit] <= fence -> install_snapshot() }
    :: d_step { FAULTS -> close_if(sent_term[i] < fence, UNKNOWN) } /* no proof has come in time */
#ifdef ELECTIONS
    :: timeout -> assert(call[1] == APPLIED && call[WRITES] == APPLIED); break /* W4 */
#endif
    od
}
