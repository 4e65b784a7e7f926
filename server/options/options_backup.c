/* Checks the flags for scheduled backups. */
#include <string.h>

#include "base/xalloc.h"
#include "server/options/options_steps.h"
#include "base/time/time_units.h"

char *options_check_backup(const flag_set_t *flags, options_t *self)
{
    const flag_value_t *directory = &flags->values[FLAG_BACKUP_DIR];
    const flag_value_t *interval = &flags->values[FLAG_BACKUP_INTERVAL];
    const flag_value_t *keep = &flags->values[FLAG_BACKUP_KEEP];
    if (*directory->text == '\0' && (interval->is_set || keep->is_set)) {
        return xstrdup("--backup-interval and --backup-keep need --backup-dir");
    }
    if (interval->integer < NS_PER_S) {
        return xstrdup("--backup-interval must be at least 1s");
    }
    self->backup_dir = *directory->text ? xstrdup(directory->text) : NULL;
    self->backup_interval_us = (uint64_t)interval->integer / NS_PER_US;
    self->backup_keep = (size_t)keep->number;
    return NULL;
}
