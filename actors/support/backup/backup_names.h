/* backup_names: the file names of backups, MEMBER_ID-20261224T062400Z.db. A member's names sort by time. Pure. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum { BACKUP_NAME_BYTES = 48, BACKUP_LABEL_BYTES = 80 };

void backup_name(char out[BACKUP_NAME_BYTES], uint64_t member_id, uint64_t unix_s);
/* Returns true and sets *unix_s if `name` is the name of one of this member's backups. */
bool backup_name_parse(const char *name, uint64_t member_id, uint64_t *unix_s);

/* The name of a backup's label (backup_files.h): .MEMBER_ID-20261224T062400Z.history-HISTORY_ID. */
void backup_label(char out[BACKUP_LABEL_BYTES], uint64_t member_id, uint64_t unix_s,
                  uint64_t history_id);
/* Returns true and sets *unix_s and *history_id if `name` is the name of one of this member's labels. */
bool backup_label_parse(const char *name, uint64_t member_id, uint64_t *unix_s,
                        uint64_t *history_id);
