/* archive: the directory of `backup follow`. It adds files to chains, uploads them in order and prunes old chains. Uses
 * files and processes; one owner. Functions that return `char *` return NULL, or an error that the caller frees. */
#pragma once

#include "cli/cli.h"
#include "store/etcd/backup_reader.h"

typedef enum { PRESENCE_UNKNOWN, PRESENCE_VERIFIED, PRESENCE_MISSING } archive_presence_t;

typedef struct archive_chain {
    struct archive_chain *older;
    catalog_chain_t listed;
    bool is_open;     /* a copier appends to it */
    size_t uploaded;  /* how many of its files */
    pid_t upload;     /* the command that uploads the next one, or 0 */
    int64_t due_ms;   /* when to kill that command, or to start it */
    int64_t began_ms; /* of that command */
    int failures;

    /* The checker sets these. A new chain has its predecessor's presence until its own first check. */
    archive_presence_t presence;
    int64_t check_due_ms; /* 0 until the uploaded snapshot has been checked */
    bool must_rewind;     /* the next upload starts with the first file again */
    bool needs_successor;
    bool is_repeated, is_given_up; /* since it was last found */
} archive_chain_t;

typedef struct {
    cli_t *cli;
    const char *path;
    const char *command; /* for uploads; NULL if the directory is the destination */
    io_file_t *lock;
    archive_chain_t *newest;
    int64_t slowest_ms; /* the longest recent upload */
    bool is_full;       /* a copier lacks disk space, and no chain has been deleted since */
} archive_t;

/* Set the first three fields. Call archive_close after an error too. */
char *archive_open(archive_t *self);
/* Kills the running uploads, which the next run repeats. */
void archive_close(archive_t *self);
/* Moves a synced file into a chain. If *chain_p is NULL, it starts a new one, in the newest history or another.
 * Returns 0, or a negative errno with a message in *error. */
int archive_add(archive_t *self, archive_chain_t **chain_p, bool is_new_history, const char *from,
                const description_t *about, char **error);
/* Starts and reaps uploads, without waiting. */
void archive_upload(archive_t *self);
/* Returns the end of the chain's last uploaded file, or zeros. `chain` may be NULL. */
moment_t archive_uploaded(const archive_chain_t *chain);
/* Returns whether the chain is idle, and the next one of its history has a snapshot. No other may be deleted. */
bool archive_is_superseded(const archive_t *self, const archive_chain_t *chain);
/* Deletes the chain's folder, and frees the chain. */
void archive_delete(archive_t *self, archive_chain_t *chain);
/* Deletes the oldest superseded chain that no moment since `time_ms` needs, if there is one. */
void archive_prune(archive_t *self, int64_t time_ms);
/* Returns the part of a file's path that names it at the destination. */
const char *archive_name(const archive_t *self, const char *path);
/* Starts a shell command in its own process group. $FILE is `path`, and $NAME is `name`. */
char *archive_run(const archive_t *self, const char *command, const char *path, const char *name,
                  pid_t *pid_p);

/* Returns this machine's Unix time. */
uint64_t archive_now_ms(void);
/* Prints a line that starts with the time. */
void archive_log(const archive_t *self, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Doubles `ms` for each failure, up to `max_ms`. */
int64_t archive_backoff_ms(int64_t ms, int failures, int64_t max_ms);
