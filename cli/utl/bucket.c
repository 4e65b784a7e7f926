#include "cli/utl/bucket.h"

#include <errno.h>
#include <spawn.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "cli/exec.h"
#include "cli/utl/child.h"
#include "cli/utl/utl.h"
#include "store/etcd/backup_chain.h"
#include "store/io/dir.h"

#define AGE_SUFFIX ".age"
#define NAMES_FILE ".names"

/* Copies `words`, including the NULL that ends them. */
static strings_t argv_of(const char *const *words)
{
    strings_t argv = {0};
    for (; *words; words++) {
        strings_add(&argv, *words);
    }
    argv.items = xgrow(argv.items, &argv.capacity, argv.n + 1, sizeof *argv.items);
    argv.items[argv.n] = NULL;
    return argv;
}

/* Runs a program, and returns an error only if it cannot be started. */
static char *run(const bucket_t *self, const char *const *words, bool *has_failed)
{
    strings_t argv = argv_of(words);
    pid_t child = 0;
    sigset_t mask = child_block_signals();
    /* Both programs may ask for a password. */
    char *error = exec_start(argv.items, self->cli->env, (char *[]){NULL}, 0, &mask, EXEC_OUR_GROUP,
                             EXEC_OUR_INPUT, &child);
    *has_failed |= error || child_wait(child) != 0;
    child_unblock_signals(&mask);
    strings_deinit(&argv);
    return error;
}

static const char *remote_suffix(const bucket_t *self)
{
    return self->identity ? AGE_SUFFIX : "";
}

int bucket_name_len(const bucket_t *self)
{
    return (int)strcspn(self->remote, ",");
}

/* ---- listing ---- */

/* A year of increments has about six million names. */
enum { LISTING_LINES_MAX = 10000000, LISTING_LINE_BYTES = 256 };

static char *explain_empty_listing(bool expects_age, bool has_age)
{
    return xasprintf("the listing has no files of `quoralctl backup follow`; %s",
                     has_age && !expects_age
                         ? "if they are encrypted with age, run `backup fetch` with --age-identity"
                     : expects_age && !has_age
                         ? "none ends with " AGE_SUFFIX
                           ", so check the bucket's name, or omit --age-identity"
                         : "check the bucket's name and the passphrase");
}

/* A longer line is read in pieces. None of the follower's names is that long. */
char *bucket_read_listing(FILE *in, const char *suffix, catalog_t *catalog)
{
    strings_t paths = {0};
    char line[LISTING_LINE_BYTES];
    size_t suffix_len = strlen(suffix);
    bool has_age = false;
    while (paths.n <= LISTING_LINES_MAX && fgets(line, sizeof line, in)) {
        size_t len = strcspn(line, "\r\n");
        has_age |= strstr(line, ".db" AGE_SUFFIX) != NULL;
        if (len >= suffix_len && memcmp(line + len - suffix_len, suffix, suffix_len) == 0) {
            line[len - suffix_len] = 0;
            strings_add(&paths, line);
        }
    }
    catalog_from_paths(catalog, paths.items, paths.n);
    strings_deinit(&paths);
    return ferror(in) ? xstrdup("cannot read the listing")
           : !feof(in)
               ? xasprintf(
                     "the listing has more than %d lines; list only the chains around the time",
                     LISTING_LINES_MAX)
           : catalog->count == 0 ? explain_empty_listing(suffix_len > 0, has_age)
                                 : NULL;
}

/* Starts `rclone lsf` with `output` as its standard output. Returns 0 or an errno. */
static int start_listing(const bucket_t *self, int output, pid_t *child_p)
{
    strings_t argv =
        argv_of((const char *[]){"rclone", "lsf", "-R", "--files-only", "--", self->remote, NULL});
    posix_spawn_file_actions_t actions;
    posix_spawn_file_actions_init(&actions);
    int rc = posix_spawn_file_actions_adddup2(&actions, output, STDOUT_FILENO);
    rc = rc ? rc : posix_spawnp(child_p, "rclone", &actions, NULL, argv.items, self->cli->env);
    posix_spawn_file_actions_destroy(&actions);
    strings_deinit(&argv);
    return rc;
}

/* A truncated listing would look like an older backup, so it counts only if rclone succeeds. It is kept in memory,
 * where a full disk cannot truncate it. */
char *bucket_list(const bucket_t *self, catalog_t *catalog)
{
    int fd = memfd_create("listing", MFD_CLOEXEC);
    FILE *listing = fd < 0 ? NULL : fdopen(fd, "r");
    if (!listing) {
        return xasprintf("cannot store the listing: %s", strerror(errno));
    }
    pid_t child = 0;
    int rc = start_listing(self, fd, &child);
    sigset_t mask = child_block_signals();
    bool is_listed = rc == 0 && child_wait(child) == 0 && fseek(listing, 0, SEEK_SET) == 0;
    child_unblock_signals(&mask);
    char *error = is_listed ? bucket_read_listing(listing, remote_suffix(self), catalog)
                  : rc
                      ? xasprintf("cannot run rclone: %s; check that it is installed", strerror(rc))
                      : xasprintf("rclone cannot list %.*s; check its error above, and that "
                                  "RCLONE_CONFIG names your rclone.conf",
                                  bucket_name_len(self), self->remote);
    (void)fclose(listing);
    return error;
}

/* ---- downloading ---- */

static char *skip_change(void *context, const backup_row_t *row)
{
    (void)context;
    (void)row;
    return NULL;
}

static bool is_intact(const char *path, const catalog_file_t *file)
{
    backup_chain_t chain = {0};
    char *error = file->number ? backup_increment_changes(path, skip_change, NULL)
                               : backup_chain_open(&chain, path, true);
    bool is_valid = error == NULL;
    free(error);
    backup_chain_close(&chain);
    return is_valid;
}

/* Creates the chain's folder, and adds the names of the files that it lacks to `names`. */
static char *find_lacking(const bucket_t *self, const catalog_chain_t *chain, strings_t *names)
{
    char *error = NULL;
    char *folder = xasprintf("%s/%s", self->dir, chain->path);
    (void)dir_make_path(io_posix(), folder, &error);
    for (size_t i = 0; !error && i < chain->count; i++) {
        char *path = catalog_file_path(folder, &chain->files[i]);
        if (!is_intact(path, &chain->files[i])) {
            strings_add(names, path + strlen(self->dir) + 1);
        }
        free(path);
    }
    free(folder);
    return error;
}

/* A restore cannot detect that the last files are missing, but it refuses empty ones. These placeholders therefore keep
 * an incomplete download from passing for an older backup. */
static char *create_placeholders(const bucket_t *self, const strings_t *names)
{
    char *error = NULL;
    for (size_t i = names->n; !error && i-- > 0;) {
        io_file_t *file = NULL;
        char *path = xasprintf("%s/%s", self->dir, names->items[i]);
        int rc = io_open(io_posix(), path, IO_WRITE | IO_CREATE, &file);
        if (rc) {
            (void)io_error(&error, rc, "cannot create %s", path);
        }
        (void)io_close(io_posix(), &file); /* nothing was written */
        free(path);
    }
    return error;
}

/* rclone skips the files that an interrupted run has completed. It deletes those that fail, so it must not write to the
 * placeholders. */
static char *copy_to_staging(bucket_t *self, const strings_t *names, const char *staging)
{
    buf_t text = {0};
    for (size_t i = 0; i < names->n; i++) {
        buf_printf(&text, "%s%s\n", names->items[i], remote_suffix(self));
    }
    char *error = NULL;
    char *list = xasprintf("%s/" NAMES_FILE, staging);
    const char *words[] = {"rclone",
                           "copy",
                           "--transfers=32",
                           "--stats=5s",
                           "--stats-one-line",
                           "--stats-log-level=NOTICE",
                           "--files-from",
                           list,
                           "--",
                           self->remote,
                           staging,
                           NULL};
    if (dir_make_path(io_posix(), staging, &error) == 0 &&
        dir_replace_file(io_posix(), staging, NAMES_FILE, buf_slice(&text), &error) == 0) {
        error = run(self, words, &self->has_failed);
    }
    free(list);
    buf_deinit(&text);
    return error;
}

/* Replaces a placeholder with the downloaded file, if there is one. */
static char *install_file(bucket_t *self, const char *staging, const char *name)
{
    char *error = NULL;
    char *from = xasprintf("%s/%s%s", staging, name, remote_suffix(self));
    char *to = xasprintf("%s/%s", self->dir, name);
    if (access(from, F_OK) != 0) {
        self->has_failed = true;
    } else if (self->identity) {
        const char *words[] = {"age", "-d", "-i", self->identity, "-o", to, from, NULL};
        error = run(self, words, &self->has_failed);
    } else if (rename(from, to) != 0) {
        (void)io_error(&error, -errno, "cannot create %s", to);
    }
    free(from);
    free(to);
    return error;
}

char *bucket_download(bucket_t *self, const catalog_t *wanted)
{
    strings_t names = {0};
    size_t total = 0;
    char *error = NULL;
    char *staging = xasprintf("%s/.quoral-fetch", self->dir);
    for (size_t i = 0; !error && i < wanted->count; i++) {
        error = find_lacking(self, &wanted->chains[i], &names);
        total += wanted->chains[i].count;
    }
    error = error ? error : create_placeholders(self, &names);
    if (!error && names.n) {
        (void)fprintf(self->cli->err, "Downloading %zu of the %zu files needed\n", names.n, total);
        error = copy_to_staging(self, &names, staging);
    }
    const backup_chain_t reporter = {.progress = self->identity ? self->cli->err : NULL};
    for (size_t i = 0; !error && i < names.n; i++) {
        error = install_file(self, staging, names.items[i]);
        backup_chain_progress(&reporter, "Decrypted", i + 1, names.n);
    }
    error = error ? error : utl_remove_tree(staging);
    free(staging);
    strings_deinit(&names);
    return error;
}
