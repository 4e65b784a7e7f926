/* name_lookup: a background job that resolves the host name of a peer URL. ZeroMQ would resolve it on an I/O thread,
 * where a slow name server stalls every other connection of that thread. */
#pragma once

#include "base/background_jobs_shell.h"

typedef struct {
    background_job_t job;
    char *url;
    bool names_are_ipv6;
    char *address, *error; /* once it has finished, one of them is set, as by reach_resolve */
} name_lookup_t;

/* background_jobs_take_finished later returns the name_lookup_t. */
void name_lookup_start(background_jobs_t *jobs, const char *url, bool names_are_ipv6);
