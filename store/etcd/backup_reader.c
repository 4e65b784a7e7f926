#include "store/etcd/backup_reader.h"

#include <inttypes.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/zmq/native_event.h"
#include "store/etcd/backup_choice.h"
#include "store/etcd/history.h"

bool backup_is_directory(const char *path)
{
    struct stat info;
    return stat(path, &info) == 0 && S_ISDIR(info.st_mode);
}

char *backup_list_history(catalog_t *catalog, const char *path)
{
    char *error = catalog_read(catalog, path);
    if (error || catalog->count == 0) {
        return error ? error
                     : xasprintf(
                           "%s is not a regular file, nor a directory of `quoralctl backup follow`",
                           path);
    }
    return backup_check_one_history(catalog, path);
}

char *backup_check_one_history(const catalog_t *catalog, const char *path)
{
    if (strcmp(catalog->chains[0].history, catalog->chains[catalog->count - 1].history) == 0) {
        return NULL;
    }
    buf_t text = {0};
    buf_printf(&text,
               "%s has several histories, as after a restore, a recovery or a new follower. Pass "
               "one of them instead:",
               path);
    for (size_t i = 0; i < catalog->count; i++) {
        moment_t end = choice_end(&catalog->chains[i]);
        if (!catalog_successor(catalog, i)) {
            buf_printf(&text, "\n  %s (until %s, revision %" PRId64 ")", catalog->chains[i].history,
                       moment_time(end.time_ms).text, end.revision);
        }
    }
    return buf_take_text(&text);
}

/* A snapshot is dated by one member's clock, so a time between its last change and that date may in fact come after
 * it. The date itself is what an error offers if the first increment is damaged. */
static bool may_follow_snapshot(const description_t *about, const catalog_chain_t *listed,
                                moment_t at)
{
    uint64_t since_ms = about->revision_ms ? about->revision_ms : catalog_chain_began_ms(listed);
    return at.time_ms >= since_ms && at.time_ms < about->time_ms;
}

/* `backup fetch` leaves an empty file for each one that it has yet to download. Reporting that as damage would lead the
 * user to restore an earlier moment, and to lose writes that the bucket has. */
static bool is_placeholder(const char *path)
{
    struct stat info;
    return stat(path, &info) == 0 && info.st_size == 0;
}

char *backup_load_chain(backup_chain_t *chain, const catalog_chain_t *listed, moment_t at)
{
    char *error = NULL;
    size_t last = choice_file(listed, at);
    for (size_t i = 0; !error && i <= last; i++) {
        const catalog_file_t *file = &listed->files[i];
        char *path = catalog_file_path(listed->path, file);
        error =
            file->number > i ? xasprintf("the file %s/%05zu-* is missing", listed->path, i)
            : is_placeholder(path)
                ? xasprintf("%s is empty; if its download did not finish, repeat that first", path)
            : i == 0
                ? backup_chain_open(chain, path, true)
                : backup_chain_add(chain, path, i == last && choice_compare(file->end, at) > 0);
        if (!error && (chain->last.revision != file->end.revision ||
                       chain->last.time_ms != file->end.time_ms)) {
            error = xasprintf("%s does not contain what its name says", path);
        }
        free(path);
        last += last == 0 && listed->count > 1 && may_follow_snapshot(&chain->last, listed, at);
        backup_chain_progress(chain, "Checked", i + 1, last + 1);
    }
    return error;
}

/* ---- the revision of a moment ---- */

typedef struct {
    uint64_t time_ms;
    int64_t last, first_later;
    uint64_t oldest_ms;
} revision_search_t;

static char *visit_change(void *context, const backup_row_t *row)
{
    revision_search_t *self = context;
    etcd_revision_t place = {0};
    char *error = etcd_revision_check(row->key, &place);
    uint64_t time_ms = native_details_read(row->note, NULL);
    self->last = place.main;
    self->oldest_ms = self->oldest_ms ? self->oldest_ms : time_ms;
    if (time_ms && time_ms <= self->time_ms) {
        self->first_later = 0; /* if there was one, its clock was ahead */
    } else if (time_ms && !self->first_later) {
        self->first_later = place.main;
    }
    return error;
}

/* Only the chain's last file can have changes after the moment. */
static char *find_revision(backup_reader_t *self, moment_t at)
{
    const backup_chain_t *chain = &self->chain;
    revision_search_t search = {.time_ms = at.time_ms,
                                .last = chain->count ? chain->last.revision : 1};
    char *error = etcd_compacted(&chain->bolt, &self->compacted);
    error = error          ? error
            : chain->count ? increment_rows(chain->increments[chain->count - 1],
                                            PB_INCREMENT_CHANGES, visit_change, &search)
                           : backup_chain_rows(chain, ETCD_KEY, visit_change, &search);
    if (error) {
        return error;
    }
    int64_t last = search.last > self->compacted ? search.last : self->compacted;
    self->newest = last > self->newest ? last : self->newest;
    self->revision = at.revision ? at.revision : last;
    if (self->revision > last || self->revision < self->compacted) {
        bool is_late = self->revision > last;
        return xasprintf("the backup does not have revision %" PRId64 ": %s %" PRId64, at.revision,
                         is_late ? "it ends at" : "it was compacted, and the next one is",
                         is_late ? last : self->compacted);
    }
    if (!at.time_ms) {
        return NULL;
    }
    uint64_t oldest_ms = search.oldest_ms ? search.oldest_ms : chain->last.time_ms;
    if (!oldest_ms || chain->last.revision < last) {
        return xstrdup("the snapshot does not record times, so choose a revision instead");
    }
    if (chain->count == 0 && at.time_ms < oldest_ms) {
        return xasprintf("the backup does not cover %s; the next usable time is %s",
                         moment_time(at.time_ms).text, moment_time(oldest_ms).text);
    }
    self->revision = search.first_later ? search.first_later - 1 : last;
    return NULL;
}

/* A write gets its time before it is committed, so a file can lack one that is slightly older than the file. */
enum { COMMIT_DELAY_MS = 5000 };

typedef struct {
    int64_t revision;
    uint64_t time_ms;
} time_search_t;

static char *note_time(void *context, const backup_row_t *row)
{
    time_search_t *self = context;
    etcd_revision_t place = {0};
    char *error = etcd_revision_check(row->key, &place);
    self->time_ms =
        place.main == self->revision ? native_details_read(row->note, NULL) : self->time_ms;
    return error;
}

/* If the follower's clock was ahead like the member's, all names are too late, and lead to too early a revision. The
 * time of the next revision shows that. The restore does not need that revision's file, which may be damaged. */
static char *check_next_revision(const catalog_t *catalog, int64_t revision, uint64_t time_ms)
{
    time_search_t next = {.revision = revision + 1};
    for (size_t i = 0; i < catalog->count && !next.time_ms; i++) {
        const catalog_chain_t *listed = &catalog->chains[i];
        size_t index = choice_file_after(listed, revision);
        if (index > 0 && index < listed->count) {
            char *path = catalog_file_path(listed->path, &listed->files[index]);
            free(backup_increment_changes(path, note_time, &next));
            free(path);
        }
    }
    return next.time_ms && next.time_ms + COMMIT_DELAY_MS < time_ms
               ? xasprintf("the backup's files around %s were dated by a clock that was ahead. "
                           "Find the revision with `quoralctl log --from` in the whole backup, and "
                           "pass that to --at",
                           moment_time(time_ms).text)
               : NULL;
}

/* ---- the chain of a moment ---- */

static char *open_chain(backup_reader_t *self, const catalog_t *catalog, moment_t at)
{
    size_t index = choice_chain(catalog, at);
    char *error = backup_load_chain(&self->chain, &catalog->chains[index], at);
    uint64_t usable_ms = self->chain.last.time_ms;
    /* Another chain may reach the moment too, or come closer to it. */
    for (size_t i = catalog->count; error && i-- > 0;) {
        const catalog_chain_t *listed = &catalog->chains[i];
        if (i == index || choice_compare(listed->files->end, at) > 0 ||
            choice_end(listed).time_ms <= usable_ms) {
            continue;
        }
        backup_chain_close(&self->chain);
        char *other = backup_load_chain(&self->chain, listed, at);
        if (!other && choice_compare(choice_end(listed), at) >= 0) {
            free(error);
            return NULL;
        }
        free(other);
        usable_ms = self->chain.last.time_ms > usable_ms ? self->chain.last.time_ms : usable_ms;
    }
    if (error && usable_ms) {
        char *cause = error;
        error = xasprintf("%s. The last usable time before it is --at %s", cause,
                          moment_time(usable_ms).text);
        free(cause);
    }
    return error;
}

char *backup_reader_open(backup_reader_t *self, const char *path, moment_t at)
{
    catalog_t catalog = {0};
    bool is_directory = backup_is_directory(path);
    char *error = is_directory ? backup_list_history(&catalog, path)
                               : backup_chain_open(&self->chain, path, self->needs_hash);
    moment_t end = {.time_ms = self->chain.last.time_ms};
    if (!error && catalog.count) {
        end = choice_end(&catalog.chains[choice_furthest(&catalog, catalog.count)]);
        self->newest = end.revision;
        error = open_chain(self, &catalog, at);
    }
    error = error ? error : find_revision(self, at);
    error =
        error || !at.time_ms ? error : check_next_revision(&catalog, self->revision, at.time_ms);
    catalog_deinit(&catalog);
    /* An idle cluster writes no file, so it looks like an outdated download. Only the user can tell them apart. */
    if (!error && at.time_ms > end.time_ms && at.time_ms > self->chain.last.time_ms) {
        return xasprintf("the backup ends at %s, before the requested time. Get a newer copy, or "
                         "omit --at if nothing changed in between",
                         moment_time(end.time_ms).text);
    }
    if (!error && self->chain.progress && (is_directory || at.time_ms)) {
        (void)fprintf(self->chain.progress,
                      "Using the backup up to revision %" PRId64 ", which was %s at %s.\n",
                      self->revision, at.time_ms ? "current" : "copied",
                      moment_time(at.time_ms ? at.time_ms : self->chain.last.time_ms).text);
    }
    return error;
}
