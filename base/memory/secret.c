#include "base/memory/secret.h"

#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

struct secret {
    size_t mapped;
    size_t len;
    uint8_t data[];
};

secret_t *secret_new_zeroed(size_t len, uint8_t **data_p)
{
    size_t size = sizeof(secret_t) + len + 1;
    secret_t *self = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (self == MAP_FAILED) {
        abort(); /* as xalloc does */
    }
    madvise(self, size, MADV_DONTDUMP); /* best effort */
    self->mapped = size;
    self->len = len;
    *data_p = self->data;
    return self;
}

secret_t *secret_new(slice_t bytes)
{
    uint8_t *data = NULL;
    secret_t *self = secret_new_zeroed(bytes.len, &data);
    if (bytes.len) {
        memcpy(data, bytes.data, bytes.len);
    }
    return self;
}

void secret_free(secret_t **self_p)
{
    secret_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        size_t mapped = self->mapped;
        explicit_bzero(self->data, self->len);
        munmap(self, mapped);
    }
}

slice_t secret_slice(const secret_t *self)
{
    return self ? slice(self->data, self->len) : slice(NULL, 0);
}

void secret_wipe(slice_t bytes)
{
    if (bytes.len) {
        explicit_bzero((void *)(uintptr_t)bytes.data, bytes.len);
    }
}

bool secret_equal(slice_t a, slice_t b)
{
    volatile uint8_t difference = 0;
    if (a.len != b.len) {
        return false;
    }
    for (size_t i = 0; i < a.len; i++) {
        difference = difference | (uint8_t)(a.data[i] ^ b.data[i]);
    }
    return difference == 0;
}
