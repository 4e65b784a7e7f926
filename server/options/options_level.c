/* Checks --max-feature-level. */
#include "base/xalloc.h"
#include "messages/version.h"
#include "server/options/options_steps.h"

char *options_check_level(const flag_set_t *flags, options_t *self)
{
    /* The member refuses peer messages above its limit, so the limit must cover all those that it depends on. */
    bool uses_join = self->join.founders.count > 0;
    unsigned lowest = self->secret_path ? LEVEL_CREDENTIALS
                      : uses_join       ? LEVEL_JOIN
                                        : LEVEL_ENTRY_PARTS;
    self->max_level = flags->values[FLAG_MAX_LEVEL].number;
    if (self->max_level && (self->max_level < lowest || self->max_level > FEATURE_LEVEL)) {
        return xasprintf(
            "--max-feature-level must be between %u and %d%s; it is a feature level, not a version",
            lowest, FEATURE_LEVEL,
            self->secret_path ? " with --secret"
            : uses_join       ? " with --join"
                              : "");
    }
    return NULL;
}
