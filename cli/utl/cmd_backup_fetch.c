/* backup fetch: downloads and verifies the files of a continuous backup that one moment needs. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "cli/utl/bucket.h"
#include "cli/utl/utl.h"
#include "store/etcd/backup_choice.h"
#include "store/etcd/backup_reader.h"
#include "store/io/dir.h"

/* ---- the history ---- */

/* Returns the history that starts with chain `first`. It borrows the chains. */
static catalog_t history_at(const catalog_t *all, size_t first)
{
    catalog_t history = {.chains = &all->chains[first], .count = 1};
    while (catalog_successor(all, first + history.count - 1)) {
        history.count++;
    }
    return history;
}

/* Returns false if the bucket's lifecycle rule has left the history without a snapshot. */
static bool find_start(const catalog_t *history, moment_t *start)
{
    for (size_t i = 0; i < history->count; i++) {
        const catalog_chain_t *chain = &history->chains[i];
        if (chain->files->number == 0) {
            *start = (moment_t){chain->files->end.revision, catalog_chain_began_ms(chain)};
            return true;
        }
    }
    return false;
}

static char *explain_choices(moment_t at, const char *name, size_t matches, const char *choices)
{
    if (!*name && matches == 0 && (at.revision || at.time_ms)) {
        return xasprintf("that moment is outside all of the backup's histories. Choose another, or "
                         "replace --at with one of these flags to get a history's last moment:%s",
                         choices);
    }
    return xasprintf("the backup has %s. Repeat the command with one of these flags:%s",
                     *name ? "no usable history of that name"
                           : "several histories, as after a restore, a recovery or a new follower",
                     choices);
}

/* "latest" can mean any history, because the newest may be that of a cluster that was started empty by mistake. */
static char *choose_history(const catalog_t *all, moment_t at, const char *name, catalog_t *chosen)
{
    /* A scheduled rehearsal that named one history would keep passing after that history has ended. */
    if (strcmp(name, "newest") == 0 && all->count) {
        name = all->chains[all->count - 1].history;
    }
    buf_t list = {0};
    size_t matches = 0;
    catalog_t history = {0};
    for (size_t i = 0; i < all->count; i += history.count) {
        history = history_at(all, i);
        moment_t start = {0};
        moment_t end = choice_end(&history.chains[choice_furthest(&history, history.count)]);
        bool has_snapshot = find_start(&history, &start);
        if (!has_snapshot && list.len == 0 && i + history.count < all->count) {
            continue; /* it has expired */
        }
        /* The oldest snapshot also has earlier revisions. */
        bool is_oldest = list.len == 0;
        bool is_only = is_oldest && i + history.count == all->count;
        bool covers = (is_oldest || choice_compare(start, at) <= 0) && choice_compare(end, at) >= 0;
        if (*name ? strcmp(name, history.chains->history) == 0 : is_only || covers) {
            *chosen = history;
            matches++;
        }
        buf_printf(&list, "\n  --history %s   %s to %s, revisions %" PRId64 " to %" PRId64,
                   history.chains->history, moment_time(start.time_ms).text,
                   moment_time(end.time_ms).text, start.revision, end.revision);
    }
    char *choices = buf_take_text(&list);
    char *error = matches == 1 ? NULL : explain_choices(at, name, matches, choices);
    free(choices);
    return error;
}

/* A restore needs a directory with one history. The other one may be the last copy, so it is not deleted. */
static char *check_directory(const char *dir, const char *history)
{
    catalog_t local;
    char *own = xasprintf("%s/%s", dir, history);
    char *error = catalog_read(&local, dir);
    for (size_t i = 0; !error && i < local.count; i++) {
        if (strcmp(local.chains[i].history, own) != 0) {
            error = xasprintf("%s has files of another history than %s; use an empty directory",
                              dir, history);
        }
    }
    catalog_deinit(&local);
    free(own);
    return error;
}

/* ---- the chain ---- */

static char *download_needed(bucket_t *bucket, const catalog_chain_t *chains, size_t count,
                             moment_t at)
{
    catalog_t wanted = {.chains = xcalloc(count, sizeof *chains), .count = count};
    for (size_t i = 0; i < count; i++) {
        wanted.chains[i].history = xstrdup(chains[i].history);
        wanted.chains[i].path = xstrdup(chains[i].path);
        for (size_t j = 0; j < chains[i].count; j++) {
            catalog_chain_add(&wanted.chains[i], chains[i].files[j]);
        }
    }
    choice_download(&wanted, at);
    char *error = bucket_download(bucket, &wanted);
    catalog_deinit(&wanted);
    return error;
}

/* Returns whether a downloaded chain is intact up to the moment. Raises *usable_ms to the end of its intact part. */
static bool is_usable(const bucket_t *bucket, catalog_chain_t listed, moment_t at,
                      uint64_t *usable_ms)
{
    backup_chain_t chain = {0};
    listed.path = xasprintf("%s/%s", bucket->dir, listed.path);
    char *error = backup_load_chain(&chain, &listed, at);
    bool is_intact = error == NULL;
    *usable_ms = chain.last.time_ms > *usable_ms ? chain.last.time_ms : *usable_ms;
    backup_chain_close(&chain);
    free(listed.path);
    free(error);
    return is_intact;
}

/* Downloads the chains that the reader tries if the best one is damaged. The first that ends before the moment is also
 * the last: it lets the error name a usable time, while a wrong key or a full disk would fail on every chain. */
static char *download_alternatives(bucket_t *bucket, const catalog_t *history, moment_t at)
{
    size_t best = choice_chain(history, at);
    uint64_t usable_ms = 0;
    char *error = NULL;
    bool is_done = is_usable(bucket, history->chains[best], at, &usable_ms);
    for (size_t i = history->count; !is_done && i-- > 0;) {
        const catalog_chain_t *chain = &history->chains[i];
        if (i == best || chain->files->number != 0 || choice_compare(chain->files->end, at) > 0 ||
            choice_end(chain).time_ms <= usable_ms) {
            continue;
        }
        (void)fprintf(bucket->cli->err, "Warning: %s has a missing or damaged file; trying %s\n",
                      history->chains[best].path, chain->path);
        error = download_needed(bucket, chain, 1, at);
        is_done = error || choice_compare(choice_end(chain), at) < 0 ||
                  is_usable(bucket, *chain, at, &usable_ms);
    }
    return error;
}

static char *fetch_history(bucket_t *bucket, const catalog_t *history, moment_t at)
{
    (void)fprintf(bucket->cli->err, "Fetching from %s\n", history->chains->history);
    char *error = download_needed(bucket, history->chains, history->count, at);
    char *flaw = error ? NULL : utl_check_backup(bucket->cli, bucket->dir, at);
    if (!flaw) {
        return error;
    }
    free(flaw);
    error = download_alternatives(bucket, history, at);
    error = error ? error : utl_check_backup(bucket->cli, bucket->dir, at);
    if (error && bucket->has_failed) {
        flaw = error;
        error = xasprintf("some files could not be downloaded or decrypted. Correct the errors "
                          "above, and repeat the "
                          "command, which resumes.\nWithout those files: %s",
                          flaw);
        free(flaw);
    }
    return error;
}

/* ---- the command ---- */

/* The follower takes the same lock in its directory. */
static char *lock_directory(const char *dir, io_file_t **lock_p)
{
    char *path = xasprintf("%s/.lock", dir);
    int rc = io_open(io_posix(), path, IO_WRITE | IO_CREATE, lock_p);
    rc = rc ? rc : io_lock(io_posix(), *lock_p);
    free(path);
    return rc ? xasprintf("%s: %s", dir,
                          rc == -EWOULDBLOCK
                              ? "another `backup fetch` or `backup follow` is using it"
                              : strerror(-rc))
              : NULL;
}

static char *fetch_into(bucket_t bucket, const char *path, const catalog_t *history, moment_t at)
{
    char *error = NULL;
    if (dir_make_path(io_posix(), path, &error)) {
        return error;
    }
    char *dir = realpath(path, NULL);
    if (!dir) {
        return xasprintf("%s: %s", path, strerror(errno));
    }
    io_file_t *lock = NULL;
    bucket.dir = dir;
    mode_t mask = umask(S_IRWXG | S_IRWXO); /* rclone and age write unencrypted files */
    error = lock_directory(dir, &lock);
    error = error ? error : check_directory(dir, history->chains->history);
    error = error ? error : fetch_history(&bucket, history, at);
    (void)io_close(io_posix(), &lock); /* nothing was written */
    umask(mask);
    free(dir);
    return error;
}

static int run_fetch(cli_t *cli, const strings_t *args)
{
    if (args->n != 2 || !*args->items[0] || !*args->items[1] ||
        strcmp(flags_string(&cli->flags, "write-out"), "simple") != 0) {
        return cli_fail(
            cli, EXIT_BAD_ARGS,
            "backup fetch takes an rclone remote and a directory, and has only the simple format");
    }
    const char *identity = flags_string(&cli->flags, "age-identity");
    if (*identity && access(identity, R_OK) != 0) {
        return cli_fail(cli, EXIT_ERROR, "cannot read %s: %s", identity, strerror(errno));
    }
    const bucket_t bucket = {
        .cli = cli, .remote = args->items[0], .identity = *identity ? identity : NULL};
    catalog_t all = {0};
    catalog_t history = {0};
    moment_t at = {0};
    char *error = moment_parse(flags_string(&cli->flags, "at"), &at);
    error = error ? error : bucket_list(&bucket, &all);
    if (!error && all.count && !*all.chains->history) {
        error = xasprintf(
            "%.*s is the folder of one history; pass its parent, and name it with --history",
            bucket_name_len(&bucket), bucket.remote);
    }
    error =
        error ? error : choose_history(&all, at, flags_string(&cli->flags, "history"), &history);
    if (!error && history.count) {
        error = fetch_into(bucket, args->items[1], &history, at);
    }
    catalog_deinit(&all);
    (void)fflush(cli->out);
    return cli_report(cli, EXIT_ERROR, error);
}

static const flag_def_t fetch_flags[] = {
    {"age-identity", 0, FLAG_STRING, "",
     "key file for a backup whose files were encrypted with age, and end with .age"},
    {"at", 0, FLAG_STRING, "latest", "the time or revision to restore"},
    {"history", 0, FLAG_STRING, "", "the history to use if the command lists several, or 'newest'"},
    {0},
};

const command_t command_backup_fetch = {
    .name = "fetch",
    .arguments = "<rclone remote> <directory>",
    .summary = "Downloads and verifies a continuous backup from a bucket",
    .text =
        "Uses rclone to download the files that a restore with the same --at needs, and verifies\n"
        "them. If one is damaged, it tries another chain. Repeat the command to resume a "
        "download.\n\n"
        "  RCLONE_CONFIG=rclone.conf quoralutl backup fetch safe: backups --at "
        "2027-01-05T14:03:00Z",
    .flags = fetch_flags,
    .run = run_fetch,
};
