/* backup_names: the file names of backups, MEMBER_ID-20261224T062400Z.db. A member's names sort by time. Pure. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum { BACKUP_NAME_BYTES = 48 };

void backup_name(char out[BACKUP_NAME_BYTES], uint64_t member_id, uint64_t unix_s);
/* Returns true and sets *unix_s if `name` is the name of one of this member's backups. */
bool backup_name_parse(const char *name, uint64_t member_id, uint64_t *unix_s);
