#include "cli/commands/backup/archive.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/wait.h>

#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "cli/exec.h"
#include "store/io/dir.h"

/* Holds the number of the chain's next file to upload. */
#define UPLOADED ".uploaded"

enum { UPLOAD_MS = 60000, UPLOAD_BYTES_PER_MS = 100, RETRY_MS = 500, RETRY_MAX_MS = 30000 };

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
static void end_upload(const archive_t *self, archive_chain_t *chain, char *error)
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
        chain->uploaded++;
        chain->due_ms = chain->failures = 0;
    }
    free(error);
    free(path);
}

/* The timeout grows after each failure, so that a slow link cannot fail for ever. */
static void start_upload(const archive_t *self, archive_chain_t *chain)
{
    char *path = catalog_file_path(chain->listed.path, &chain->listed.files[chain->uploaded]);
    char *variables[] = {xasprintf("FILE=%s", path),
                         xasprintf("NAME=%s", path + strlen(self->path) + 1)};
    char *script = xstrdup(self->command);
    char *argv[] = {(char[]){"/bin/sh"}, (char[]){"-ec"}, script, NULL};
    struct stat info = {0};
    sigset_t none;
    sigemptyset(&none);
    char *error = stat(path, &info) ? xstrdup(strerror(errno))
                                    : exec_start(argv, self->cli->env, variables, 2, &none,
                                                 EXEC_OWN_GROUP, EXEC_NO_INPUT, &chain->upload);
    int64_t limit_ms = UPLOAD_MS + info.st_size / UPLOAD_BYTES_PER_MS;
    chain->due_ms = cli_now_ms() + archive_backoff_ms(limit_ms, chain->failures, 16 * limit_ms);
    if (error) {
        end_upload(self, chain, error);
    }
    free(script);
    free(variables[0]);
    free(variables[1]);
    free(path);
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
    *chain = (archive_chain_t){.older = self->newest, .listed = listed};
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

char *archive_add(archive_t *self, archive_chain_t **chain_p, bool is_new_history, const char *from,
                  const description_t *about)
{
    catalog_chain_t fresh = {0};
    const catalog_chain_t *listed = *chain_p ? &(*chain_p)->listed : &fresh;
    char *error = NULL;
    if (!*chain_p) {
        time_text_t now =
            catalog_next_folder(self->newest ? &self->newest->listed : NULL, archive_now_ms());
        fresh.history = is_new_history || !self->newest
                            ? xasprintf("%s/history-%s", self->path, now.text)
                            : xstrdup(self->newest->listed.history);
        fresh.path = xasprintf("%s/chain-%s", fresh.history, now.text);
        (void)dir_make_path(io_posix(), fresh.path, &error);
    }
    catalog_file_t file = {listed->count, {about->revision, about->time_ms}};
    char *path = catalog_file_path(listed->path, &file);
    int rc = error ? 0 : io_rename(io_posix(), from, path);
    rc = rc || error ? rc : io_sync_dir(io_posix(), listed->path);
    if (rc) {
        (void)io_error(&error, rc, "cannot create %s", path);
        (void)io_remove(io_posix(), path); /* the next attempt has another name */
    }
    free(path);
    if (error) {
        catalog_chain_deinit(&fresh);
        return error;
    }
    *chain_p = *chain_p ? *chain_p : push_chain(self, fresh);
    catalog_chain_add(&(*chain_p)->listed, file);
    (*chain_p)->uploaded += !self->command;
    return NULL;
}

void archive_prune(archive_t *self, uint64_t time_ms)
{
    for (archive_chain_t *kept = self->newest; kept && kept->older;) {
        const archive_chain_t *chain = kept->older;
        const catalog_file_t *first = kept->listed.files;
        if (chain->is_open || chain->upload || first->number != 0 ||
            first->end.time_ms >= time_ms ||
            chain->listed.files[chain->listed.count - 1].end.time_ms >= time_ms ||
            strcmp(chain->listed.history, kept->listed.history) != 0) {
            kept = kept->older;
            continue;
        }
        char *error = NULL;
        int rc = dir_remove(io_posix(), chain->listed.path, &error);
        archive_log(self, "%s %s", rc ? "Warning:" : "deleted", rc ? error : chain->listed.path);
        free(error);
        drop_chain(&kept->older);
    }
}
