#include "client/native/services/client_filter.h"

#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"

static const char *problem_of(const quoral_filter_t *given)
{
    _Static_assert(INSTANCE_METADATA_MAX == 64, "the message below names the limit");
    if (!given->metadata && given->metadata_n > 0) {
        return "the filter's metadata is NULL, but its metadata_n is not 0";
    }
    if (given->metadata_n > INSTANCE_METADATA_MAX) {
        return "the filter has more than 64 metadata entries, which no instance can have";
    }
    for (size_t i = 0; i < given->metadata_n; i++) {
        if (!given->metadata[i].name || !given->metadata[i].value) {
            return "the filter has a metadata entry whose name or value is NULL";
        }
        for (size_t k = 0; k < i; k++) {
            if (strcmp(given->metadata[k].name, given->metadata[i].name) == 0) {
                return "the filter has two metadata entries with the same name";
            }
        }
    }
    return NULL;
}

const char *client_filter_init(client_filter_t *self, const quoral_filter_t *given)
{
    *self = (client_filter_t){0};
    const char *problem = problem_of(given);
    if (problem) {
        return problem;
    }
    self->metadata = xcalloc(given->metadata_n + 1, sizeof *self->metadata);
    self->metadata_n = given->metadata_n;
    for (size_t i = 0; i < given->metadata_n; i++) {
        self->metadata[i].name = xstrdup(given->metadata[i].name);
        self->metadata[i].value = xstrdup(given->metadata[i].value);
    }
    self->zone = given->zone && given->zone[0] ? xstrdup(given->zone) : NULL;
    return NULL;
}

void client_filter_deinit(client_filter_t *self)
{
    for (size_t i = 0; i < self->metadata_n; i++) {
        free(self->metadata[i].name);
        free(self->metadata[i].value);
    }
    free(self->metadata);
    free(self->zone);
    *self = (client_filter_t){0};
}

static bool has_entry(const instance_t *instance, const char *name, const char *value)
{
    for (size_t i = 0; i < instance->metadata_n; i++) {
        if (strcmp(instance->metadata[i].name, name) == 0) {
            return strcmp(instance->metadata[i].value, value) == 0;
        }
    }
    return false;
}

bool client_filter_matches(const client_filter_t *self, const instance_t *instance)
{
    for (size_t i = 0; i < self->metadata_n; i++) {
        if (!has_entry(instance, self->metadata[i].name, self->metadata[i].value)) {
            return false;
        }
    }
    return !self->is_secure || instance->curve_key;
}

bool client_filter_is_local(const client_filter_t *self, const instance_t *instance)
{
    return !self->zone || has_entry(instance, "zone", self->zone);
}

client_rank_t client_filter_rank(const client_filter_t *self, const service_instance_t *instance)
{
    bool is_ready = instance->state == INSTANCE_SET_READY;
    if ((!is_ready && instance->state != INSTANCE_SET_SUSPECT) || instance->value.weight == 0 ||
        !client_filter_matches(self, &instance->value)) {
        return CLIENT_RANK_NONE;
    }
    if (client_filter_is_local(self, &instance->value)) {
        return is_ready ? CLIENT_RANK_READY_LOCAL : CLIENT_RANK_SUSPECT_LOCAL;
    }
    return is_ready ? CLIENT_RANK_READY_REMOTE : CLIENT_RANK_SUSPECT_REMOTE;
}

client_rank_t client_filter_best(const client_filter_t *self, const instance_set_t *set)
{
    client_rank_t best = CLIENT_RANK_NONE;
    for (size_t i = 0; i < instance_set_size(set) && best != CLIENT_RANK_READY_LOCAL; i++) {
        client_rank_t rank = client_filter_rank(self, instance_set_at(set, i));
        best = rank < best ? rank : best;
    }
    return best;
}

size_t client_filter_keep_only(const char *name, const service_instance_t **instances, size_t n,
                               service_instance_t *copy)
{
    for (size_t i = 0; i < n; i++) {
        if (strcmp(instances[i]->name, name) == 0) {
            *copy = *instances[i];
            copy->state = INSTANCE_SET_READY;
            copy->value.weight = 1;
            instances[0] = copy;
            return 1;
        }
    }
    return 0;
}
