/* The commands `restore FILE`, `reset` and `recover`. They exist only on the command line, so that no setting can
 * repeat them at a later start. */
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "server/options/options_steps.h"

bool options_take_command_word(options_t *self, const char *word)
{
    if (self->action == OPTIONS_RUN) {
        self->action = strcmp(word, "restore") == 0   ? OPTIONS_RESTORE
                       : strcmp(word, "reset") == 0   ? OPTIONS_RESET
                       : strcmp(word, "recover") == 0 ? OPTIONS_RECOVER
                                                      : OPTIONS_RUN;
        return self->action != OPTIONS_RUN;
    }
    if (self->action == OPTIONS_RESTORE && strcmp(word, "--keep-revision") == 0) {
        self->keeps_revision = true;
        return true;
    }
    /* The value of --at is empty until the next word has been taken. */
    bool is_value = self->restore_at && !*self->restore_at && word[0] != '-';
    bool has_value = strncmp(word, "--at=", strlen("--at=")) == 0;
    if (self->action == OPTIONS_RESTORE && (is_value || has_value || strcmp(word, "--at") == 0)) {
        free(self->restore_at);
        self->restore_at = xstrdup(is_value ? word : word + strlen("--at") + has_value);
        return true;
    }
    if (self->action == OPTIONS_RESTORE && !self->restore_file && word[0] != '-') {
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
    bool names_member = self->file || flags->values[FLAG_DATA_DIR].is_set ||
                        flags->values[FLAG_NAME].is_set || flags->values[FLAG_JOIN].is_set;
    return self->action == OPTIONS_RUN || names_member
               ? NULL
               : xstrdup("cannot tell which member is meant: pass its --config-file, or the flags "
                         "that it runs with, including --data-dir");
}
