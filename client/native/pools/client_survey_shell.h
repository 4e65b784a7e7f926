/* client_survey_shell: asks workers for their statistics, for `quoralctl service stats`. Blocks; keeps no state. */
#pragma once

#include "client/native/workers/client_stats.h"
#include "messages/services/instance_set.h"

typedef struct {
    service_instance_t instance; /* set by the caller; only `name` and `value` are read */
    char *problem;               /* why there are no values, or NULL; the caller frees it */
    bool is_denied;
    uint64_t values[CLIENT_STATS]; /* by quoral_stat_t */
} client_survey_row_t;

/* Asks the instance of each row that has no problem yet. Each gets the client's timeout. */
void client_survey(quoral_client_t *client, client_survey_row_t *rows, size_t rows_n);
