/* services_report: writes the responses of /v3/services (docs/reference/http.md) from a directory and its history. It
 * shows only the folders that the client may read. Its run time is linear in the number of instances. Pure. */
#pragma once

#include "actors/gateway/discovery/directory.h"
#include "actors/gateway/web/services_query.h"
#include "messages/limits.h"

typedef struct {
    const directory_t *directory;
    uint64_t now_ms; /* cluster time */
    void *context;
    /* Returns whether the client may see a folder. `mapped_prefix` is NULL under /services/. */
    bool (*may_read)(void *context, const char *folder, const char *mapped_prefix);
    /* Looks up the timestamps of revisions. 0 means unknown. */
    void (*find_times)(void *context, const int64_t *revisions, size_t n, uint64_t *times_ms);
} services_source_t;

/* Appends the JSON. Returns false, and appends nothing, if the query names a service that the client cannot see. */
bool services_report(const services_source_t *source, const services_query_t *query, buf_t *out);
/* Appends /v3/services/metrics in Prometheus' text format, for a client that may read all of /services/. It does not
 * call find_times. */
void services_report_metrics(const services_source_t *source, buf_t *out);
