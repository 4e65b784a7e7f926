/* copier: keeps one chain of the archive current. Without a chain, it first downloads a full snapshot. It never waits
 * for the network. Uses sockets and files; one owner. */
#pragma once

#include "cli/commands/backup/archive.h"
#include "cli/commands/cluster/save.h"

typedef struct {
    archive_t *archive;
    grpc_client_t *client;
    char *download; /* the path of the temporary file */
    int64_t interval_ms;

    archive_chain_t *chain;
    bool is_resumed; /* an earlier process has started it */
    /* Of the last response, also if it brought nothing new. Without a chain, it describes the history that the next
     * one is expected to continue, or is zero. */
    description_t last;
    uint8_t hash[BACKUP_HASH_BYTES]; /* of the chain's last file */
    row_map_t state;                 /* likewise */

    /* Times before which all writes are in the chain, in its first `awaited` files, and at the destination; or 0. Each
     * is the earlier of the member's clock and this machine's, because a time in the future would hide a failure. */
    uint64_t stored_ms, awaited_ms, copied_ms;
    size_t awaited;

    bool is_calling;
    uint64_t asked_ms;     /* began_ms as a Unix time */
    grpc_stream_t *stream; /* NULL once the call has ended with `status` */
    grpc_status_t status;
    save_t save;
    int64_t began_ms, heard_ms, due_ms, full_due_ms;
    int failures, aborted; /* in a row: all failed calls, and those that had received data */
    int disk_rc;           /* the negative errno with which storing the response has failed, or 0 */
    bool lacks_space;      /* the last call failed on a full disk */
    char *warning;         /* the last one that was printed */
} copier_t;

/* Continues the archive's newest chain, if that is intact and was uploaded from here. */
void copier_resume(copier_t *self);
/* Starts or completes a call. Closes the chain if the cluster cannot continue it. Returns 0, or prints an error that
 * retrying cannot mend and returns an exit code. */
int copier_step(copier_t *self);
/* Repeats at once a call that failed on a full disk. */
void copier_space_freed(copier_t *self);
/* Cancels the call and closes the chain. The copier can be used again. */
void copier_stop(copier_t *self);
