/* previous_data: reads the users of the data that a restore is about to set aside, and of all that earlier restores and
 * resets have set aside. Reads files, and changes none. */
#pragma once

#include "server/storage/revocations.h"
#include "store/data_dir/data_dir.h"

/* `identity` is the backup's, as in data_dir_reset_cfg_t. This never fails, because damage is a reason to restore: data
 * that is unreadable, older than the backup or of another history is ignored. */
void previous_data_find_revocations(const data_dir_t *dir, const backup_chain_t *backup,
                                    slice_t identity, revocations_t *out);
