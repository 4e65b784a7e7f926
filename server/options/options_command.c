/* The commands `restore FILE`, `reset` and `recover`. They exist only on the command line, so that no setting can
 * repeat them at a later start. */
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "server/options/options_steps.h"

/* Takes FLAG=VALUE, or FLAG and then VALUE. In between, the value is empty. */
static bool take_value(const char *word, const char *flag, char **value_p)
{
    size_t len = strlen(flag);
    bool is_value = *value_p && !**value_p && word[0] != '-';
    bool is_flag = strncmp(word, flag, len) == 0 && (word[len] == '=' || word[len] == '\0');
    if (is_value || is_flag) {
        free(*value_p);
        *value_p = xstrdup(is_value ? word : word + len + (word[len] == '='));
    }
    return is_value || is_flag;
}

bool options_take_command_word(options_t *self, const char *word)
{
    if (self->action == OPTIONS_RUN) {
        self->action = strcmp(word, "restore") == 0   ? OPTIONS_RESTORE
                       : strcmp(word, "reset") == 0   ? OPTIONS_RESET
                       : strcmp(word, "recover") == 0 ? OPTIONS_RECOVER
                                                      : OPTIONS_RUN;
        return self->action != OPTIONS_RUN;
    }
    if (self->action == OPTIONS_RECOVER) {
        bool is_skip = strcmp(word, "--no-snapshot") == 0;
        self->skips_snapshot |= is_skip;
        return is_skip || take_value(word, "--snapshot-dir", &self->snapshot_dir);
    }
    if (self->action != OPTIONS_RESTORE) {
        return false;
    }
    if (strcmp(word, "--keep-revision") == 0) {
        self->keeps_revision = true;
        return true;
    }
    if (take_value(word, "--at", &self->restore_at)) {
        return true;
    }
    if (!self->restore_file && word[0] != '-') {
        self->restore_file = xstrdup(word);
        return true;
    }
    return false;
}

bool options_needs_packaged_file(const flag_set_t *flags, const options_t *self)
{
    bool is_configured = false;
    for (unsigned i = 0; i < FLAG_COUNT; i++) {
        is_configured |= flags->values[i].is_set;
    }
    return self->action != OPTIONS_RUN && !self->file && !is_configured;
}

/* With only unrelated settings, the command would report success for ./default.etcd, and leave the member as it is. */
char *options_check_command(const flag_set_t *flags, const options_t *self)
{
    if (self->action == OPTIONS_RESTORE && !self->restore_file) {
        return xstrdup("restore requires a snapshot file: quorald restore FILE [flags]");
    }
    if (self->snapshot_dir && (!*self->snapshot_dir || self->skips_snapshot)) {
        return xstrdup(
            "--snapshot-dir requires a directory, and cannot be used with --no-snapshot");
    }
    bool names_member = self->file || flags->values[FLAG_DATA_DIR].is_set ||
                        flags->values[FLAG_NAME].is_set || flags->values[FLAG_JOIN].is_set;
    return self->action == OPTIONS_RUN || names_member
               ? NULL
               : xstrdup("cannot tell which member is meant: pass its --config-file, or the flags "
                         "that it runs with, including --data-dir");
}
