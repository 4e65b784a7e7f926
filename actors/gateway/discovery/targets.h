/* targets: writes services in the format of Prometheus' HTTP service discovery (http_sd). Pure; embedded in its owner.
 *
 * The output is a JSON array of all instances that have a usable address, whatever their state. An instance's metadata
 * "metrics" overrides the port, or the host and port, to scrape. The array is written in pieces, and the directory may
 * change between them. An instance that exists throughout is listed exactly once. */
#pragma once

#include "actors/gateway/discovery/directory.h"

typedef struct {
    const char *only;   /* list only this service (borrowed); NULL = all */
    bool suspects_only; /* list only suspects, including those without a target */
    /* Decides whether a folder's instances are listed; NULL = all are. */
    bool (*may_read)(void *context, const directory_folder_t *folder);
    void *context;
    /* The next piece resumes at this instance, or at its successor if it has been removed. NULL before the first
     * piece. */
    char *service, *instance;
    bool has_items;
} targets_t;

/* Appends the next piece, which exceeds `capacity` by at most one instance. Returns true if it was the last. */
bool targets_write(targets_t *self, const directory_t *directory, size_t capacity, buf_t *out);
void targets_deinit(targets_t *self);
