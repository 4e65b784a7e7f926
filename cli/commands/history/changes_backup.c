/* Reads the history of keys from a backup. Its files have no previous values, so these are tracked while reading. */
#include <inttypes.h>
#include <stdlib.h>

#include "cli/commands/history/changes.h"
#include "cli/kv_requests.h"
#include "store/etcd/backup_reader.h"
#include "store/etcd/history.h"
#include "store/etcd/latest.h"

typedef struct {
    const changes_query_t *wanted;
    int64_t from; /* earlier revisions only provide previous values */
    row_map_t
        previous; /* of each key: its KeyValue with `through`, and otherwise the length of its value */
    row_map_t selected; /* with `through`: the keys of that revision */
    bool is_covered;    /* the history is known to begin before since_ms */
    uint64_t end_ms;    /* of the last chain that was read */
    int64_t latest;     /* the revision of the last row */
    int64_t start;      /* the revision at which the history of the first chain begins */
    bool has_changes;
    bool has_older_key; /* a matching key was created before `start` */
} backup_changes_t;

static Mvccpb__KeyValue message_of(const native_kv_t *kv)
{
    Mvccpb__KeyValue out = MVCCPB__KEY_VALUE__INIT;
    out.key = kv_borrow(kv->key);
    out.value = kv_borrow(kv->value);
    out.create_revision = kv->create_revision;
    out.version = kv->version;
    out.lease = kv->lease;
    return out;
}

static void deliver(const backup_changes_t *self, const etcd_revision_t *place,
                    const native_kv_t *kv, slice_t details)
{
    const map_row_t *known = row_map_find(&self->previous, kv->key);
    native_kv_t before = {0};
    if (known && !self->wanted->through) {
        memcpy(&before.value.len, known->value.data, sizeof before.value.len);
    } else if (known && native_kv_read(known->value, &before)) {
        known = NULL;
    }
    Mvccpb__KeyValue states[] = {message_of(kv), message_of(&before)};
    Mvccpb__Event event = MVCCPB__EVENT__INIT;
    event.type =
        place->is_delete ? MVCCPB__EVENT__EVENT_TYPE__DELETE : MVCCPB__EVENT__EVENT_TYPE__PUT;
    event.kv = &states[0];
    event.prev_kv = known ? &states[1] : NULL;
    Quoral__Position position = QUORAL__POSITION__INIT;
    position.revision = place->main;
    Quoral__PositionedEvent change = QUORAL__POSITIONED_EVENT__INIT;
    change.position = &position;
    change.event = &event;
    change.details = details.len ? quoral__details__unpack(NULL, details.len, details.data) : NULL;
    self->wanted->on_change(self->wanted->context, &change);
    quoral__details__free_unpacked(change.details, NULL);
}

static char *select_key(void *context, const backup_row_t *row)
{
    backup_changes_t *self = context;
    etcd_revision_t place = {0};
    native_kv_t kv;
    char *error = etcd_change_read(row, &place, &kv);
    if (!error && place.main == self->wanted->through) {
        row_map_put(&self->selected, kv.key, slice(NULL, 0));
    }
    return error;
}

static char *take_change(void *context, const backup_row_t *row)
{
    backup_changes_t *self = context;
    const changes_query_t *wanted = self->wanted;
    slice_t prefix = slice_str(wanted->prefix);
    etcd_revision_t place = {0};
    native_kv_t kv;
    char *error = etcd_change_read(row, &place, &kv);
    self->latest = place.main;
    uint64_t time_ms = native_details_read(row->note, NULL);
    self->is_covered |= time_ms && (time_ms < wanted->since_ms || place.main == 2);
    if (error || !kv.key.len || !slice_starts_with(kv.key, prefix) ||
        (wanted->is_key && kv.key.len != prefix.len) ||
        (wanted->through &&
         (place.main > wanted->through || !row_map_find(&self->selected, kv.key)))) {
        return error;
    }
    self->has_older_key |=
        place.is_delete ? place.main <= self->start : kv.create_revision < self->start;
    if (place.main >= self->from) {
        self->has_changes = true;
        deliver(self, &place, &kv, row->note);
    }
    if (place.is_delete) {
        row_map_remove(&self->previous, kv.key);
    } else {
        row_map_put(&self->previous, kv.key,
                    wanted->through ? row->value : slice(&kv.value.len, sizeof kv.value.len));
    }
    return NULL;
}

static char *read_chain(backup_changes_t *self, const backup_chain_t *chain, FILE *err)
{
    int64_t compacted = 0;
    char *error = etcd_compacted(&chain->bolt, &compacted);
    if (self->from && self->from < compacted) {
        (void)fprintf(err, "Warning: the backup lacks revisions %" PRId64 " to %" PRId64 "\n",
                      self->from, compacted - 1);
    }
    self->start = self->from ? self->start : compacted;
    self->from = self->from < compacted ? compacted : self->from;
    error = error || !self->wanted->through ? error
                                            : backup_chain_rows(chain, ETCD_KEY, select_key, self);
    error = error ? error : backup_chain_rows(chain, ETCD_KEY, take_change, self);
    self->from = self->from <= chain->last.revision ? chain->last.revision + 1 : self->from;
    /* etcd keeps the description of the snapshot that it was restored from. */
    self->end_ms = self->latest > chain->last.revision ? 0 : chain->last.time_ms;
    row_map_deinit(&self->previous);
    row_map_deinit(&self->selected);
    return error;
}

/* Damage fails the command, but only after it has shown everything that is usable. */
static int read_directory(backup_changes_t *self, cli_t *cli, const char *path)
{
    catalog_t catalog;
    int code = cli_report(cli, EXIT_ERROR, backup_list_history(&catalog, path));
    size_t count = code ? 0 : catalog.count;
    for (size_t i = 0; i < count; i++) {
        const catalog_chain_t *listed = &catalog.chains[i];
        uint64_t since_ms = self->wanted->since_ms;
        if (catalog_is_expired(&catalog, i) ||
            (i + 1 < count && listed[1].files->end.time_ms < since_ms &&
             listed->files[listed->count - 1].end.time_ms < since_ms)) {
            continue;
        }
        backup_chain_t chain = {0};
        self->is_covered |= listed->files->end.time_ms < since_ms;
        code |= cli_report(cli, EXIT_ERROR, backup_load_chain(&chain, listed, (moment_t){0}));
        code |= cli_report(cli, EXIT_ERROR,
                           chain.last.revision ? read_chain(self, &chain, cli->err) : NULL);
        backup_chain_close(&chain);
    }
    catalog_deinit(&catalog);
    return code;
}

int changes_read_backup(cli_t *cli, const changes_query_t *wanted, const char *path)
{
    backup_changes_t self = {.wanted = wanted, .from = wanted->through};
    int code = EXIT_DONE;
    if (!wanted->through && backup_is_directory(path)) {
        code = read_directory(&self, cli, path);
    } else {
        backup_reader_t backup = {0};
        char *error = backup_reader_open(&backup, path, (moment_t){.revision = wanted->through});
        code =
            cli_report(cli, EXIT_ERROR, error ? error : read_chain(&self, &backup.chain, cli->err));
        backup_chain_close(&backup.chain);
    }
    if (self.end_ms && self.end_ms < wanted->since_ms) {
        (void)fprintf(cli->err, "Warning: the backup ends at %s\n", moment_time(self.end_ms).text);
    } else if (code == EXIT_DONE && wanted->since_ms > CHANGES_ALL_TIME && !self.is_covered) {
        (void)fflush(cli->out);
        (void)fputs("Warning: changes may be missing, because the backup's recorded times do not "
                    "go back that far\n",
                    cli->err);
    } else if (code == EXIT_DONE && wanted->since_ms == CHANGES_ALL_TIME && self.start > 1 &&
               (self.has_older_key || !self.has_changes)) {
        (void)fflush(cli->out);
        (void)fprintf(
            cli->err,
            "Warning: changes may be missing, because the backup's history before revision "
            "%" PRId64 " has been compacted; try an older backup\n",
            self.start);
    }
    return code;
}
