/* backup_files: one member's finished backups in the backup directory. Pure apart from io_t; keeps no state.
 *
 * A member that starts empty, or is restored or forced, can keep its ID although its data has another history
 * (messages/raft_log/history.h). Each backup therefore has a label: a hidden file whose name contains the history ID.
 * Backups without a label, such as those of releases before 0.20.0, count as one more history. */
#pragma once

#include "actors/runtime/outbox.h"
#include "store/io/io.h"

typedef struct {
    io_t *io;
    const char *directory;
    uint64_t member_id;
} backup_files_t;

/* All times are Unix times, and all functions return 0 or a negative errno. */

/* Finds the time of the newest backup up to `now_s` (0 if there is none), and whether any is dated later. */
int backup_files_newest(const backup_files_t *self, uint64_t now_s, uint64_t *newest_s,
                        bool *has_future);
/* Durably renames the file at `temp_path` to the backup of `at_s`, and makes that the latest name. */
int backup_files_add(const backup_files_t *self, const char *temp_path, uint64_t at_s,
                     uint64_t history_id, outbox_t *out);
/* Deletes all backups except the newest `keep` (0 = all) and the newest of each history. */
int backup_files_prune(const backup_files_t *self, size_t keep, uint64_t now_s, outbox_t *out);
