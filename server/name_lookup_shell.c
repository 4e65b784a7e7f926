#include "server/name_lookup_shell.h"

#include <stdlib.h>

#include "actors/peer/reach_shell.h"
#include "base/xalloc.h"

static void run(background_job_t *job)
{
    name_lookup_t *self = (name_lookup_t *)job;
    self->error = reach_resolve(self->url, self->names_are_ipv6, &self->address);
}

static void destroy(background_job_t *job)
{
    name_lookup_t *self = (name_lookup_t *)job;
    free(self->url);
    free(self->address);
    free(self->error);
    free(self);
}

void name_lookup_start(background_jobs_t *jobs, const char *url, bool names_are_ipv6)
{
    name_lookup_t *self = xmalloc(sizeof *self);
    *self = (name_lookup_t){.job = {.run = run, .destroy = destroy},
                            .url = xstrdup(url),
                            .names_are_ipv6 = names_are_ipv6};
    background_jobs_start(jobs, &self->job);
}
