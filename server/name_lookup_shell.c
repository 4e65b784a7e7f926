#include "server/name_lookup_shell.h"

#include <stdatomic.h>
#include <stdlib.h>

#include "actors/peer/reach_shell.h"
#include "base/thread_shell.h"
#include "base/xalloc.h"

struct name_lookup {
    char *url;
    bool names_are_ipv6;
    char *address, *error;
    atomic_bool is_done;
    atomic_bool is_released; /* by the thread or the owner; the other one frees the lookup */
};

static void release(name_lookup_t *self)
{
    if (atomic_exchange(&self->is_released, true)) {
        free(self->url);
        free(self->address);
        free(self->error);
        free(self);
    }
}

static void *run(void *context)
{
    name_lookup_t *self = context;
    self->error = reach_resolve(self->url, self->names_are_ipv6, &self->address);
    atomic_store(&self->is_done, true);
    release(self);
    return NULL;
}

name_lookup_t *name_lookup_new(const char *url, bool names_are_ipv6)
{
    name_lookup_t *self = xmalloc(sizeof *self);
    *self = (name_lookup_t){.url = xstrdup(url), .names_are_ipv6 = names_are_ipv6};
    pthread_detach(thread_start("name-lookup", run, self));
    return self;
}

void name_lookup_destroy(name_lookup_t **self_p)
{
    if (*self_p) {
        release(*self_p);
        *self_p = NULL;
    }
}

bool name_lookup_result(const name_lookup_t *self, const char **address_p, const char **error_p)
{
    if (!atomic_load(&self->is_done)) {
        return false;
    }
    *address_p = self->address;
    *error_p = self->error;
    return true;
}
