/* service_view: the instances of some services as `service list`, `watch` and `render` show them: those that libquoral
 * discovers under /services/, and those that other frameworks have registered under a prefix with a layout.
 *
 * It follows the layout setting. A user who may not read the setting, or one of its prefixes, gets the remaining
 * instances without an error. One owner; the callbacks run on the client's thread. A client can have only one view. */
#pragma once

#include <stdio.h>

#include "client/quoral.h"
#include "messages/services/instance_set.h"

typedef struct service_view service_view_t;

typedef struct {
    quoral_instance_t
        instance;          /* its state is an instance_set_state_t, so that it can be "suspect" */
    const char *layout;    /* "" under /services/ */
    const char *curve_key; /* NULL unless it is a secured worker */
    const char *health_error; /* why it is unready, or NULL */
    bool is_failing;
} service_row_t;

typedef struct {
    instance_set_event_t event;
    instance_set_reason_t reason;
    uint64_t time_ms; /* 0 if unknown */
    service_row_t row;
} service_event_t;

/* Each callback may be NULL. */
typedef struct {
    void (*on_event)(void *arg, const service_event_t *event);
    /* Called when the view first becomes up to date, and whenever it becomes stale or up to date again. */
    void (*on_stale)(void *arg, bool stale, int64_t revision);
    /* Called when service_view_rows or service_view_is_loaded may have a new result. */
    void (*on_update)(void *arg);
    void *arg;
    bool announce; /* as in quoral_discovery_options_t */
    FILE *warnings;
} service_view_options_t;

/* The `n` names are valid and distinct, and must outlive the view. */
service_view_t *service_view_new(quoral_client_t *client, const char *const *names, size_t n,
                                 const service_view_options_t *options);
void service_view_destroy(service_view_t **self_p); /* accepts NULL */

/* Returns whether the first complete lists have been loaded. */
bool service_view_is_loaded(service_view_t *self);
/* Waits until every list includes `revision`. Returns false after the timeout, and sets quoral_error. */
bool service_view_wait(service_view_t *self, int64_t revision, uint32_t timeout_ms);
/* Calls quoral_discovery_announce for one service. */
void service_view_announce(service_view_t *self, size_t service, int64_t revision);

/* A snapshot of one service, which stays valid after changes. */
typedef struct {
    service_row_t *items; /* sorted by name */
    size_t n;
    int64_t revision; /* of the instances under /services/ */
    /* These own the strings. */
    quoral_instances_t *discovered;
    shared_t **foreign;
    size_t foreign_n;
} service_rows_t;

/* Also warns of skipped instances, unless the client logs them. */
service_rows_t service_view_rows(service_view_t *self, size_t service);
void service_rows_deinit(service_rows_t *rows);
