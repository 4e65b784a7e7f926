#include "client/native/connection/client_target_shell.h"

#include <stdlib.h>

#include "base/xalloc.h"

void client_target_init(client_target_t *self, const char *url, client_dial_order_t order)
{
    *self = (client_target_t){
        .url = xstrdup(url), .is_name = client_lookup_is_needed(url), .order = order};
    if (self->is_name) {
        self->lookup = client_lookup_url(url, &self->addresses);
    }
}

void client_target_deinit(client_target_t *self)
{
    client_lookup_destroy(&self->lookup);
    free(self->addresses);
    free(self->url);
    *self = (client_target_t){0};
}

char *client_target_next(client_target_t *self)
{
    if (self->lookup && client_lookup_is_done(self->lookup)) {
        self->addresses = client_lookup_take(self->lookup);
        client_lookup_shuffle(self->addresses, self->order);
        client_lookup_destroy(&self->lookup);
    }
    if (self->lookup || !self->url) {
        return NULL;
    }
    if (self->is_name) {
        return client_lookup_to_url(self->url, self->addresses, self->tried++);
    }
    return self->tried++ == 0 ? xstrdup(self->url) : NULL;
}
