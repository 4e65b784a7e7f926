/* --feature-gates: which combinations are refused, and which gates get a warning. */
#include <stdlib.h>

#include "base/xalloc.h"
#include "server/options/gates.h"
#include "server/options/options_steps.h"

char *options_check_gates(const flag_set_t *flags, options_t *self)
{
    self->gates = gates_values(flags->values[FLAG_FEATURE_GATES].text);
    self->sets_checkpoint_gate =
        gates_sets(flags->values[FLAG_FEATURE_GATES].text, "LeaseCheckpoint");
    self->keeps_checkpoints =
        self->sets_checkpoint_gate && gates_has(self->gates, "LeaseCheckpoint");
    const char *conflict = gates_conflict(self->gates);
    if (conflict) {
        return xstrdup(conflict);
    }
    size_t count = 0;
    (void)gates_all(&count);
    for (size_t i = 0; i < count; i++) {
        char *warning = gates_warning(self->gates, i);
        if (warning) {
            options_note(self, LEVEL_WARN, warning, NULL);
        }
        free(warning);
    }
    return NULL;
}
