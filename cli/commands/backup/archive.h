/* archive: the directory of `backup follow`. It adds files to chains, uploads them in order and prunes old chains. Uses
 * files and processes; one owner. Functions that return `char *` return NULL, or an error that the caller frees. */
#pragma once

#include "cli/cli.h"
#include "store/etcd/backup_reader.h"

typedef struct archive_chain {
    struct archive_chain *older;
    catalog_chain_t listed;
    bool is_open;    /* a copier appends to it */
    size_t uploaded; /* how many of its files */
    pid_t upload;    /* the command that uploads the next one, or 0 */
    int64_t due_ms;  /* when to kill that command, or to start it */
    int failures;
} archive_chain_t;

typedef struct {
    cli_t *cli;
    const char *path;
    const char *command; /* for uploads; NULL if the directory is the destination */
    io_file_t *lock;
    archive_chain_t *newest;
} archive_t;

/* Set the first three fields. Call archive_close after an error too. */
char *archive_open(archive_t *self);
/* Kills the running uploads, which the next run repeats. */
void archive_close(archive_t *self);
/* Moves a synced file into a chain. If *chain_p is NULL, it starts a new one, in the newest history or another. */
char *archive_add(archive_t *self, archive_chain_t **chain_p, bool is_new_history, const char *from,
                  const description_t *about);
/* Starts and reaps uploads, without waiting. */
void archive_upload(archive_t *self);
/* Returns the end of the chain's last uploaded file, or zeros. `chain` may be NULL. */
moment_t archive_uploaded(const archive_chain_t *chain);
/* Deletes the chains that no moment since `time_ms` needs. The newest of each history therefore stays. */
void archive_prune(archive_t *self, uint64_t time_ms);

/* Returns this machine's Unix time. */
uint64_t archive_now_ms(void);
/* Prints a line that starts with the time. */
void archive_log(const archive_t *self, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Doubles `ms` for each failure, up to `max_ms`. */
int64_t archive_backoff_ms(int64_t ms, int failures, int64_t max_ms);
