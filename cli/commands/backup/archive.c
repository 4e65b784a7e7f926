#include "cli/commands/backup/archive.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/wait.h>

#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "cli/exec.h"
#include "store/etcd/backup_choice.h"
#include "store/io/dir.h"

/* Holds the number of the chain's next file to upload. */
#define UPLOADED ".uploaded"

enum { UPLOAD_MS = 60000, UPLOAD_BYTES_PER_MS = 100, RETRY_MS = 500, RETRY_MAX_MS = 30000 };
enum { STALL_MS = 10000, STALL_BYTES_PER_MS = 10 };

uint64_t archive_now_ms(void)
{
    return clock_unix_us() / 1000;
}

void archive_log(const archive_t *self, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    char *text = xvasprintf(format, args);
    va_end(args);
    (void)fprintf(self->cli->err, "%s %s\n", moment_time(archive_now_ms()).text, text);
    free(text);
}

int64_t archive_backoff_ms(int64_t ms, int failures, int64_t max_ms)
{
    assert(failures >= 0);
    ms <<= failures < 10 ? failures : 10;
    return ms < max_ms ? ms : max_ms;
}

/* ---- uploads ---- */

static void read_uploaded(const archive_t *self, archive_chain_t *chain)
{
    char text[64] = "";
    size_t len = 0;
    char *path = xasprintf("%s/" UPLOADED, chain->listed.path);
    (void)io_read_file(io_posix(), path, text, sizeof text - 1, 0,
                       &len); /* without it, all are uploaded again */
    size_t next = self->command ? strtoul(text, NULL, 10) : SIZE_MAX;
    while (chain->uploaded < chain->listed.count &&
           chain->listed.files[chain->uploaded].number < next) {
        chain->uploaded++;
    }
    free(path);
}

moment_t archive_uploaded(const archive_chain_t *chain)
{
    return chain && chain->uploaded ? chain->listed.files[chain->uploaded - 1].end : (moment_t){0};
}

/* Takes `error`. */
static void end_upload(archive_t *self, archive_chain_t *chain, char *error)
{
    const catalog_file_t *file = &chain->listed.files[chain->uploaded];
    char *path = catalog_file_path(chain->listed.path, file);
    chain->upload = 0;
    if (error) {
        archive_log(self, "Warning: cannot upload %s: %s; retrying", path, error);
        chain->due_ms =
            cli_now_ms() + archive_backoff_ms(RETRY_MS, chain->failures++, RETRY_MAX_MS);
    } else {
        if (chain->failures || file->number == 0) {
            archive_log(self, "uploaded %s", path);
        }
        char *text = xasprintf("%zu\n", file->number + 1);
        /* After a failure, the next run uploads some files again. */
        (void)dir_replace_file(io_posix(), chain->listed.path, UPLOADED, slice_str(text), &error);
        free(text);
        int64_t took_ms = cli_now_ms() - chain->began_ms;
        self->slowest_ms -= self->slowest_ms / 8;
        self->slowest_ms = took_ms > self->slowest_ms ? took_ms : self->slowest_ms;
        chain->uploaded++;
        chain->due_ms = chain->failures = 0;
    }
    free(error);
    free(path);
}

const char *archive_name(const archive_t *self, const char *path)
{
    return path + strlen(self->path) + 1;
}

char *archive_run(const archive_t *self, const char *command, const char *path, const char *name,
                  pid_t *pid_p)
{
    char *variables[] = {xasprintf("FILE=%s", path), xasprintf("NAME=%s", name)};
    char *script = xstrdup(command);
    char *argv[] = {(char[]){"/bin/sh"}, (char[]){"-ec"}, script, NULL};
    sigset_t none;
    sigemptyset(&none);
    char *error =
        exec_start(argv, self->cli->env, variables, 2, &none, EXEC_OWN_GROUP, EXEC_NO_INPUT, pid_p);
    free(script);
    free(variables[0]);
    free(variables[1]);
    return error;
}

/* A small file that takes much longer than the recent ones has probably stalled, and is cheap to repeat. The timeout
 * grows after each failure, so that a slow link cannot fail for ever. */
static int64_t upload_timeout_ms(const archive_t *self, int64_t bytes, int failures)
{
    int64_t limit_ms = UPLOAD_MS + bytes / UPLOAD_BYTES_PER_MS;
    int64_t stall_ms = STALL_MS + 2 * self->slowest_ms + bytes / STALL_BYTES_PER_MS;
    return archive_backoff_ms(stall_ms < limit_ms ? stall_ms : limit_ms, failures, 16 * limit_ms);
}

static void start_upload(archive_t *self, archive_chain_t *chain)
{
    char *path = catalog_file_path(chain->listed.path, &chain->listed.files[chain->uploaded]);
    struct stat info = {0};
    char *error = stat(path, &info) ? xstrdup(strerror(errno))
                                    : archive_run(self, self->command, path,
                                                  archive_name(self, path), &chain->upload);
    chain->began_ms = cli_now_ms();
    chain->due_ms = chain->began_ms + upload_timeout_ms(self, info.st_size, chain->failures);
    if (error) {
        end_upload(self, chain, error);
    }
    free(path);
}

static void rewind_uploads(archive_chain_t *chain)
{
    char *error = NULL;
    /* After a failure, the next upload replaces the file. */
    (void)dir_delete_file(io_posix(), chain->listed.path, UPLOADED, &error);
    free(error);
    chain->must_rewind = false;
    chain->uploaded = 0;
}

/* Open chains never wait for another chain's upload. The others take turns, newest first. */
void archive_upload(archive_t *self)
{
    size_t running = 0;
    for (archive_chain_t *chain = self->newest; chain; chain = chain->older) {
        int status = 0;
        bool is_late = cli_now_ms() >= chain->due_ms;
        if (chain->upload && waitpid(chain->upload, &status, WNOHANG) > 0) {
            end_upload(self, chain,
                       !status   ? NULL
                       : is_late ? xstrdup("the command timed out")
                                 : exec_status_text(status));
        } else if (chain->upload && is_late) {
            (void)kill(-chain->upload, SIGKILL);
        }
        if (chain->must_rewind && !chain->upload) {
            rewind_uploads(chain);
        }
        running += chain->upload && !chain->is_open;
    }
    for (archive_chain_t *chain = self->newest; chain; chain = chain->older) {
        if (!chain->upload && chain->uploaded < chain->listed.count &&
            cli_now_ms() >= chain->due_ms && (chain->is_open || running++ == 0)) {
            start_upload(self, chain);
        }
    }
}

/* ---- chains ---- */

static archive_chain_t *push_chain(archive_t *self, catalog_chain_t listed)
{
    archive_chain_t *chain = xmalloc(sizeof *chain);
    *chain =
        (archive_chain_t){.older = self->newest,
                          .listed = listed,
                          .presence = self->newest ? self->newest->presence : PRESENCE_UNKNOWN};
    self->newest = chain;
    return chain;
}

static void drop_chain(archive_chain_t **link)
{
    archive_chain_t *chain = *link;
    *link = chain->older;
    catalog_chain_deinit(&chain->listed);
    free(chain);
}

char *archive_open(archive_t *self)
{
    char *error = NULL;
    char *lock = xasprintf("%s/.lock", self->path);
    int rc = dir_make_path(io_posix(), self->path, &error);
    rc = rc ? rc : io_open(io_posix(), lock, IO_WRITE | IO_CREATE, &self->lock);
    rc = rc ? rc : io_lock(io_posix(), self->lock);
    free(lock);
    if (rc) {
        return error ? error
                     : xasprintf("%s: %s", self->path,
                                 rc == -EWOULDBLOCK ? "another `backup follow` is using it"
                                                    : strerror(-rc));
    }
    catalog_t catalog;
    error = catalog_read(&catalog, self->path);
    for (size_t i = 0; i < catalog.count; i++) {
        read_uploaded(self, push_chain(self, catalog.chains[i]));
    }
    free(catalog.chains);
    return error;
}

void archive_close(archive_t *self)
{
    while (self->newest) {
        if (self->newest->upload) {
            (void)kill(-self->newest->upload, SIGKILL);
        }
        drop_chain(&self->newest);
    }
    (void)io_close(io_posix(), &self->lock); /* nothing was written */
}

int archive_add(archive_t *self, archive_chain_t **chain_p, bool is_new_history, const char *from,
                const description_t *about, char **error)
{
    catalog_chain_t fresh = {0};
    const catalog_chain_t *listed = *chain_p ? &(*chain_p)->listed : &fresh;
    if (!*chain_p) {
        time_text_t now =
            catalog_next_folder(self->newest ? &self->newest->listed : NULL, archive_now_ms());
        fresh.history = is_new_history || !self->newest
                            ? xasprintf("%s/history-%s", self->path, now.text)
                            : xstrdup(self->newest->listed.history);
        fresh.path = xasprintf("%s/chain-%s", fresh.history, now.text);
        int rc = dir_make_path(io_posix(), fresh.path, error);
        if (rc) {
            catalog_chain_deinit(&fresh);
            return rc;
        }
    }
    catalog_file_t file = {listed->count, {about->revision, about->time_ms}};
    char *path = catalog_file_path(listed->path, &file);
    int rc = io_rename(io_posix(), from, path);
    rc = rc ? rc : io_sync_dir(io_posix(), listed->path);
    if (rc) {
        (void)io_error(error, rc, "cannot create %s", path);
        (void)io_remove(io_posix(), path); /* the next attempt has another name */
    }
    free(path);
    if (rc) {
        catalog_chain_deinit(&fresh);
        return rc;
    }
    *chain_p = *chain_p ? *chain_p : push_chain(self, fresh);
    catalog_chain_add(&(*chain_p)->listed, file);
    (*chain_p)->uploaded += !self->command;
    return 0;
}

static bool supersedes_older(const archive_chain_t *next)
{
    const archive_chain_t *chain = next->older;
    return chain && !chain->is_open && !chain->upload && next->listed.files->number == 0 &&
           strcmp(chain->listed.history, next->listed.history) == 0;
}

bool archive_is_superseded(const archive_t *self, const archive_chain_t *chain)
{
    const archive_chain_t *next = self->newest;
    while (next && next->older != chain) {
        next = next->older;
    }
    return next && supersedes_older(next);
}

void archive_delete(archive_t *self, archive_chain_t *chain)
{
    char *error = NULL;
    int rc = dir_remove(io_posix(), chain->listed.path, &error);
    archive_log(self, "%s %s", rc ? "Warning:" : "deleted", rc ? error : chain->listed.path);
    free(error);
    archive_chain_t **link = &self->newest;
    while (*link != chain) {
        link = &(*link)->older;
    }
    drop_chain(link);
    self->is_full = false;
}

void archive_prune(archive_t *self, int64_t time_ms)
{
    archive_chain_t *oldest = NULL;
    for (const archive_chain_t *next = self->newest; next; next = next->older) {
        if (supersedes_older(next) && (int64_t)next->listed.files->end.time_ms < time_ms &&
            (int64_t)choice_end(&next->older->listed).time_ms < time_ms) {
            oldest = next->older;
        }
    }
    if (oldest) {
        archive_delete(self, oldest);
    }
}
