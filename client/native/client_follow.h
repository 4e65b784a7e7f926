/* client_follow: a service's instance that follows keys, and says how far it has come (docs/services.md, "Who has
 * applied a change"). Pure; embedded in a registration.
 *
 *   ABSENT --key put, in revision K--> APPEARED --all is applied up to K--> CAUGHT_UP
 *
 * Whenever the key appears, again or for the first time, it does so with a value that nobody chooses. So whoever looks
 * for instances after a change finds this one, or it comes later and begins behind that change. The value of one that
 * has caught up replaces only what this instance has put itself: a late one must not bring back a key that was gone. */
#pragma once

#include "client/native/client_entry.h"
#include "client/native/client_session.h"

typedef enum {
    CLIENT_FOLLOW_ABSENT,
    CLIENT_FOLLOW_APPEARED,
    CLIENT_FOLLOW_CAUGHT_UP
} client_follow_state_t;

typedef struct {
    bytes_t *beginning; /* the value to appear with; NULL: it follows nothing */
    bytes_t *value;     /* the program's, for when it has caught up */
    client_follow_state_t state;
    int64_t appeared;   /* in this revision, */
    int64_t lease;      /* under this lease, */
    uint64_t again;     /* and after so many losses */
    int64_t applied;    /* up to here nothing is left to do */
    int64_t changed;    /* the last change of what it follows: to be reported soon */
    int64_t reported;   /* 0: nothing, for this lease */
    uint64_t pause_us;  /* between two reports of the same */
    uint64_t report_us; /* when the next one is due, whatever it says */
    uint64_t soon_us;   /* and when one with news may go */
    bool is_asked;
    client_call_t call;
} client_follow_t;

void client_follow_init(client_follow_t *self, int64_t ttl_s);
void client_follow_deinit(client_follow_t *self, client_session_t *session, uint64_t now_us);
/* It follows something. Before the first value. */
void client_follow_begin(client_follow_t *self, slice_t beginning);
/* The program's value from now on. */
void client_follow_set(client_follow_t *self, client_entry_t *entry, slice_t value);
/* All is applied up to `applied`; what it follows has changed last in `changed`. */
void client_follow_applied(client_follow_t *self, int64_t applied, int64_t changed);

/* Before the key is asked for: gives the entry the value that it may have now. */
void client_follow_mind(client_follow_t *self, client_entry_t *entry);
/* Has the next put to replace what was put in entry.put_revision, and nothing else? */
bool client_follow_replaces(const client_follow_t *self);
/* The entry's put is done. */
void client_follow_put_done(client_follow_t *self, const client_entry_t *entry);
/* It follows nothing, or has caught up. */
bool client_follow_is_ahead(const client_follow_t *self);

/* Reports, if it is time. */
void client_follow_report(client_follow_t *self, const client_entry_t *entry,
                          client_session_t *session, uint64_t now_us);
uint64_t client_follow_deadline(const client_follow_t *self, const client_entry_t *entry);
