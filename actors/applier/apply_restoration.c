/* Restores the keys under a prefix to an earlier state, in one revision (messages/raft_log/restore_request.h). The
 * client computed the changes from a read at some revision. If any of the keys has changed since then, the request
 * fails, because it would undo that change or miss a key. */
#include <stdlib.h>

#include "actors/applier/applier_state.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/raft_log/restore_request.h"

/* The keys that must be unchanged: all keys under the prefix or, if `keys` is not NULL, only those. `keys` is
 * sorted. */
typedef struct {
    slice_t prefix;
    slice_t *keys;
    size_t count;
} guarded_keys_t;

static int compare_keys(const void *a, const void *b)
{
    return slice_compare(*(const slice_t *)a, *(const slice_t *)b);
}

/* Selects by key, so that no other change has its value read. */
static mvcc_selection_t select_conflict(void *context, int64_t revision, slice_t key,
                                        bool is_delete)
{
    (void)revision;
    (void)is_delete;
    const guarded_keys_t *guarded = context;
    bool conflicts = slice_starts_with(key, guarded->prefix) &&
                     (!guarded->keys || bsearch(&key, guarded->keys, guarded->count,
                                                sizeof *guarded->keys, compare_keys));
    return conflicts ? MVCC_DELIVER : MVCC_SKIP;
}

static int report_conflict(void *context, const mvcc_event_t *event)
{
    (void)context;
    (void)event;
    return API_OVERTAKEN;
}

static void collect_keys(guarded_keys_t *self, const restore_request_t *restore)
{
    slice_t rest = restore->rest;
    restored_key_t change;
    self->keys = xcalloc(restore->count, sizeof *self->keys);
    while (restore_request_next(&rest, &change)) {
        self->keys[self->count++] = change.key;
    }
}

static int check_unchanged(applier_t *self, const restore_request_t *restore)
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
    guarded_keys_t guarded = {.prefix = restore->prefix};
    if (restore->only_changes) {
        collect_keys(&guarded, restore);
    }
    mvcc_place_t from = {.revision = restore->unchanged_since + 1};
    int rc = mvcc_events_selected(mvcc_reader(self->mvcc), head, &from, head->revision, SIZE_MAX,
                                  select_conflict, report_conflict, &guarded);
    free(guarded.keys);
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
    while (rc == 0 && restore_request_next(&rest, &change)) {
        mvcc_put_t put = put_of(&change);
        rc = change.is_delete || !change.lease ? 0 : mvcc_put_check(self->mvcc, &put);
    }
    return rc;
}

static int apply_changes(applier_t *self, slice_t rest)
{
    restored_key_t change;
    int rc = 0;
    while (rc == 0 && restore_request_next(&rest, &change)) {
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
    restore_request_t restore;
    if (restore_request_parse(request, &restore)) {
        return APPLY_MALFORMED;
    }
    if (mvcc_entry_is_resumed(self->mvcc)) {
        return apply_changes(self, restore.rest);
    }
    int rc = self->users.state.is_enabled ? users_check_restoration(self, &restore) : 0;
    rc = rc ? rc : check_unchanged(self, &restore);
    rc = rc ? rc : check_leases(self, restore.rest);
    if (rc) {
        answer->error = rc > 0 ? (api_error_t)rc : API_NONE;
        return rc < 0 ? rc : 0;
    }
    return apply_changes(self, restore.rest);
}
