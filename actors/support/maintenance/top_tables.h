/* top_tables: groups the load reports of several members into the tables of quoral.TopResponse. Pure; one owner. */
#pragma once

#include "messages/limits.h"
#include "messages/peer/load_report.h"

/* Further samples of a report are ignored. All gateways together produce fewer than this in one window. */
enum { TOP_REPORT_SAMPLES_MAX = 8192 * (LIMIT_GATEWAYS + 1) };

typedef struct top_tables top_tables_t;

/* The reports are untrusted, and only borrowed for this call. */
top_tables_t *top_tables_new(const slice_t *reports, size_t count);
void top_tables_destroy(top_tables_t **self_p);

/* Returns the sum of one report as an encoded quoral.Load. The caller owns the reference. */
bytes_t *top_tables_report_total(const top_tables_t *self, size_t report);
/* Appends TopResponse.total. */
void top_tables_append_total(const top_tables_t *self, buf_t *out);
/* Appends TopResponse.resolution. */
void top_tables_append_resolution(const top_tables_t *self, buf_t *out);
/* Appends the tables, each with its first `limit` entries by every measure. `limit` is at most TOP_LIMIT_MAX. */
void top_tables_append(const top_tables_t *self, size_t limit, buf_t *out);
