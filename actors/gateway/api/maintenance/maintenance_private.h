/* maintenance_private: the state of the maintenance service, and the functions that its files share. Pure. */
#pragma once

#include "actors/gateway/api/maintenance/api_maintenance.h"

typedef struct {
    call_list_t next, running; /* the calls that wait for the next run, and for the current one */
    shared_t *store;           /* that is being defragmented; NULL = none */
    uint64_t since_us;
    uint64_t poll_us; /* when to check whether it has finished */
} defragment_t;

/* A snapshot that is being sent to a client. */
typedef struct {
    uint64_t id;  /* 0 = the slot is free */
    call_t *call; /* NULL = the call has ended, and the keeper has not been notified yet */
    enum {
        EXPORT_NEW,
        EXPORT_READING,   /* it becomes new after a linearizable read */
        EXPORT_REQUESTED, /* the keeper is producing the next piece */
        EXPORT_WAITING,   /* the client has too much unread data */
        EXPORT_DUE        /* the next piece must be requested */
    } state;
    uint64_t sent; /* bytes of the file that have been sent */
    msg_increment_t increment;
} api_export_t;

typedef struct {
    call_list_t queued;    /* their requests go to other actors at the end of the turn */
    call_list_t transfers; /* leadership transfers in progress */
    defragment_t defragment;
    api_export_t exports[LIMIT_EXPORTS];
    uint64_t last_export_id;
} maintenance_service_t;

/* Queues the call, so that its request goes to another actor at the end of the turn. */
void api_maintenance_ask(api_t *self, call_t *call);

/* Starts a defragmentation if calls wait for one, or checks whether the current one has finished. */
void api_run_defragment(api_t *self, defragment_t *defragment);

/* Requests the next piece of each snapshot whose client is ready for it. */
void api_flush_snapshots(api_t *self, maintenance_service_t *service);
void api_on_exported(api_t *self, maintenance_service_t *service, const msg_export_t *piece);

/* Requests the members' overviews, load or usage. The caller has checked that the edge has credit. */
void api_ask_overview(api_t *self, const call_t *call);
void api_on_overview(api_t *self, msg_overview_t *overview);
void api_on_usage(api_t *self, const msg_overview_t *reports);
/* Returns an item without a text if the member was not asked. */
overview_item_t api_overview_item(const msg_overview_t *overview, uint64_t member);
