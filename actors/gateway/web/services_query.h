/* services_query: parses the query of /v3/services (docs/reference/http.md), and selects its page. Pure. */
#pragma once

#include "base/buf.h"
#include "messages/services/instance_set.h"

enum { SERVICES_QUERY_TEXT_MAX = 255, SERVICES_QUERY_ANY_STATE = -1 };

typedef struct {
    char name[SERVICES_QUERY_TEXT_MAX + 1];   /* empty = list the services */
    char search[SERVICES_QUERY_TEXT_MAX + 1]; /* empty = everything */
    int state; /* an instance_set_state_t, or SERVICES_QUERY_ANY_STATE */
    size_t offset, limit;
} services_query_t;

/* Returns NULL, or a static text that says what is wrong. */
const char *services_query_read(slice_t query, services_query_t *out);

typedef int row_order_t(const void *a, const void *b);
/* Moves the query's page to rows[query->offset], and returns its length. */
size_t services_query_select(const services_query_t *query, const void **rows, size_t n,
                             row_order_t *order);
/* Returns whether the instance's name, address or metadata matches the search. */
bool services_query_matches(const services_query_t *self, const service_instance_t *instance);
