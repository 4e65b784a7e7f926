#include "actors/gateway/api/caller.h"

#include <stdlib.h>

#include "base/xalloc.h"

caller_t *caller_new(slice_t token, const bytes_t *common_name)
{
    caller_t *self = xcalloc(1, sizeof *self);
    self->refs = 1;
    self->token = token.data ? bytes_new(token.data, token.len) : NULL;
    self->user = token.data ? NULL : bytes_ref(common_name);
    self->name = bytes_ref(common_name);
    return self;
}

caller_t *caller_ref(caller_t *self)
{
    if (self) {
        self->refs++;
    }
    return self;
}

void caller_unref(caller_t **self_p)
{
    caller_t *self = *self_p;
    *self_p = NULL;
    if (!self || --self->refs > 0) {
        return;
    }
    bytes_unref(&self->token);
    bytes_unref(&self->user);
    bytes_unref(&self->name);
    bytes_unref(&self->header_fields);
    bytes_unref(&self->address);
    free(self);
}
