/* services_query: parses the query of /v3/services (docs/reference/http.md). Pure. */
#pragma once

#include "base/buf.h"

enum { SERVICES_QUERY_TEXT_MAX = 255, SERVICES_QUERY_ANY_STATE = -1 };

typedef struct {
    char name[SERVICES_QUERY_TEXT_MAX + 1];   /* empty = list the services */
    char search[SERVICES_QUERY_TEXT_MAX + 1]; /* empty = everything */
    int state; /* an instance_set_state_t, or SERVICES_QUERY_ANY_STATE */
    size_t offset, limit;
} services_query_t;

/* Returns NULL, or a static text that says what is wrong. */
const char *services_query_read(slice_t query, services_query_t *out);
