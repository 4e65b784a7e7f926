/* Keys under a prefix, put back as they were, in one revision (messages/restoration.h). Who asks has read them at a
 * revision. If anybody has changed one since, nothing is done: a key that was deleted would come back, or stay away. */
#include <stdlib.h>

#include "actors/applier/applier_state.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/restoration.h"

/* The keys whose changes count: those with the prefix, or with `keys` these alone, in order. */
typedef struct {
    slice_t prefix;
    slice_t *keys;
    size_t count;
} watched_t;

static int compare_keys(const void *a, const void *b)
{
    return slice_compare(*(const slice_t *)a, *(const slice_t *)b);
}

static int is_watched(void *context, const mvcc_event_t *event)
{
    const watched_t *watched = context;
    if (!slice_starts_with(event->key, watched->prefix)) {
        return 0;
    }
    bool counts = !watched->keys || bsearch(&event->key, watched->keys, watched->count,
                                            sizeof *watched->keys, compare_keys);
    return counts ? API_OVERTAKEN : 0;
}

static void watch_keys(watched_t *self, const restoration_t *restore)
{
    slice_t rest = restore->rest;
    restored_key_t change;
    self->keys = xcalloc(restore->count, sizeof *self->keys);
    while (restoration_next(&rest, &change)) {
        self->keys[self->count++] = change.key;
    }
}

static int check_unchanged(applier_t *self, const restoration_t *restore)
{
    const mvcc_head_t *head = mvcc_current(self->mvcc);
    if (restore->unchanged_since > head->revision) {
        return API_FUTURE_REVISION;
    }
    if (head->revision - restore->unchanged_since > LIMIT_RESTORE_REVISIONS) {
        return API_OVERTAKEN_BY_FAR;
    }
    if (restore->unchanged_since == head->revision) {
        return 0;
    }
    watched_t watched = {.prefix = restore->prefix};
    if (restore->only_changes) {
        watch_keys(&watched, restore);
    }
    int64_t next = 0;
    int rc = mvcc_events(mvcc_reader(self->mvcc), head, restore->unchanged_since + 1,
                         head->revision, NULL, 0, false, SIZE_MAX, is_watched, &watched, &next);
    free(watched.keys);
    return rc;
}

static mvcc_put_t put_of(const restored_key_t *change)
{
    return (mvcc_put_t){.key = change->key, .value = change->value, .lease = change->lease};
}

static int check_leases(applier_t *self, slice_t rest)
{
    restored_key_t change;
    int rc = 0;
    while (rc == 0 && restoration_next(&rest, &change)) {
        mvcc_put_t put = put_of(&change);
        rc = change.is_delete || !change.lease ? 0 : mvcc_put_check(self->mvcc, &put);
    }
    return rc;
}

static int change_all(applier_t *self, slice_t rest)
{
    restored_key_t change;
    int rc = 0;
    while (rc == 0 && restoration_next(&rest, &change)) {
        const mvcc_put_t put = put_of(&change);
        const mvcc_interval_t interval = {.key = change.key};
        int64_t deleted = 0;
        bool existed = false;
        rc = change.is_delete ? mvcc_delete_range(self->mvcc, &interval, &deleted, NULL)
                              : mvcc_put(self->mvcc, &put, NULL, &existed);
    }
    return rc;
}

int apply_restoration(applier_t *self, slice_t request, answer_t *answer)
{
    restoration_t restore;
    if (restoration_parse(request, &restore)) {
        return APPLY_MALFORMED;
    }
    if (mvcc_entry_is_resumed(self->mvcc)) {
        return change_all(self, restore.rest);
    }
    int rc = self->users.state.is_enabled ? users_check_restoration(self, &restore) : 0;
    rc = rc ? rc : check_unchanged(self, &restore);
    rc = rc ? rc : check_leases(self, restore.rest);
    if (rc) {
        answer->error = rc > 0 ? (api_error_t)rc : API_NONE;
        return rc < 0 ? rc : 0;
    }
    return change_all(self, restore.rest);
}
