/* migration: the one-time migration of a store that version 0.1.0 has written to.
 *
 * The way 0.1.0 used LevelDB 1.23 has two effects: deletions may already be lost, so that deleted rows are back, and
 * deletion markers may be separated from the rows they delete, so that they can be lost later. Copying the store
 * removes the second risk, and repairing the copy (store/migrate/legacy_repair.h) undoes the first. The copy then
 * replaces the original (store/migrate/migration_dir.h). An interrupted migration resumes at the next start.
 *
 * Not pure: it uses files and the clock, and blocks the main thread until it is done. */
#pragma once

#include "base/text/log_field.h"
#include "store/migrate/migration_dir.h"

typedef struct {
    /* Receives a progress report every few seconds, and the findings. May be NULL. */
    void (*log)(void *context, bool is_warning, const char *text, const log_field_t *fields);
    void *context;
} migration_cfg_t;

/* Migrates a store for which migration_dir_is_migrated is false. Call it after data_dir_settle and before opening the
 * database. Returns 0, or nonzero with a message in *error, which the caller frees; the next start then tries again. */
int migration_run(migration_dir_t dir, const migration_cfg_t *cfg, char **error)
    __attribute__((warn_unused_result));
