/* Checks --max-feature-level. */
#include "base/xalloc.h"
#include "messages/version.h"
#include "server/options/options_steps.h"

char *options_check_level(const flag_set_t *flags, options_t *self)
{
    self->max_level = flags->values[FLAG_MAX_LEVEL].number;
    if (self->max_level > FEATURE_LEVEL) {
        return xasprintf(
            "--max-feature-level must be between %d and %d; it is a feature level, not a version",
            LEVEL_FLOOR, FEATURE_LEVEL);
    }
    if (self->max_level && self->max_level < LEVEL_FLOOR) {
        return xasprintf("--max-feature-level must be at least %d, the level of 0.24.0: remove it "
                         "or raise it, which rules out a rollback to a version with a lower level",
                         LEVEL_FLOOR);
    }
    return NULL;
}
