#include "server/storage/node_notes_shell.h"

#include <assert.h>
#include <stdlib.h>

#include "server/process/damage_restart_shell.h"
#include "store/data_dir/backup_note.h"
#include "store/data_dir/data_dir_join.h"

/* Far below BACKUP_COPY_AGE_MAX_S, so that a crash of all members does not make a current copy look old. */
enum { REPORT_PAUSE_S = 60 };

static void load_backup(node_notes_t *self)
{
    backup_note_t note;
    char *error = backup_note_read(self->dir, &note);
    if (error) {
        log_write(self->log, LEVEL_WARN, LOG_HERE, error, NULL);
    }
    free(error);
    self->backup.epoch = self->backup.saved_epoch = note.epoch;
    self->backup.copied_s = self->saved_copied_s = note.copied_s;
    self->backup.is_verified = note.is_verified;
}

static void save_backup(node_notes_t *self)
{
    backup_note_t note = {.epoch = self->backup.epoch};
    bool is_expected = note.epoch & 1;
    bool is_new = note.epoch != self->backup.saved_epoch;
    if (is_expected) {
        note.copied_s = self->backup.copied_s;
        note.is_verified = self->backup.is_verified;
    }
    if (!is_new && (self->pause_s > 0 || note.copied_s == self->saved_copied_s)) {
        return;
    }
    char *error = backup_note_save(self->dir, note);
    if (!error) {
        self->backup.saved_epoch = note.epoch;
        self->saved_copied_s = note.copied_s;
    }
    if (!error && is_new) {
        log_write(self->log, LEVEL_INFO, LOG_HERE,
                  is_expected ? "expecting a continuous backup until `quoralctl backup retire`"
                              : "the continuous backup has been retired",
                  NULL);
    } else if (error && !self->has_failed) {
        log_write(self->log, LEVEL_WARN, LOG_HERE, error, NULL);
    }
    self->pause_s = REPORT_PAUSE_S;
    self->has_failed = error != NULL;
    free(error);
}

static void save_changes(void *context)
{
    node_notes_t *self = context;
    self->pause_s -= self->pause_s > 0;
    smallest_budget_save(&self->budget);
    save_backup(self);
}

void node_notes_start(node_notes_t *self, const data_dir_t *dir, memory_budget_t *memory,
                      log_t *log)
{
    self->dir = dir;
    self->log = log;
    self->budget = (smallest_budget_t){.dir = dir, .memory = memory, .log = log};
    smallest_budget_load(&self->budget);
    load_backup(self);
    self->saver = periodic_task_new("notes", 1, save_changes, self);
}

/* If this fails, the member still does not serve, and its next process has to find the conflict again. */
static void *save_conflict(void *context)
{
    const node_notes_t *self = context;
    const char *name = conflict_name(self->conflict);
    char *error = NULL;
    bool is_stored = data_dir_save_note(self->dir, NOTE_CONFLICT, slice_str(name), &error) == 0;
    if (is_stored && self->conflict == CONFLICT_EMPTY) {
        damage_restart(DAMAGE_NONE); /* the next process moves the data aside */
    }
    log_write(self->log, LEVEL_WARN, LOG_HERE,
              is_stored ? "recorded the conflict in the data directory" : error,
              LOG_FIELDS(log_text("conflict", name)));
    free(error);
    return NULL;
}

void node_notes_save_conflict(void *context, conflict_t conflict)
{
    node_notes_t *self = context;
    assert(self->conflict == CONFLICT_NONE && conflict != CONFLICT_NONE);
    self->conflict = conflict;
    self->conflict_saver = thread_start("conflict-note", save_conflict, self);
}

void node_notes_stop(node_notes_t *self)
{
    if (self->conflict != CONFLICT_NONE) {
        pthread_join(self->conflict_saver, NULL);
    }
    if (self->saver) {
        periodic_task_destroy(&self->saver);
        self->pause_s = 0;
        save_backup(self);
    }
}
