/* Requests that need a feature level.
 *
 * A new cluster serves clients a moment before its leader has raised the level, and a follower applies that entry later
 * still. A request therefore waits as long as the level can be expected to rise, or until its timeout. It is refused at
 * once only if it needs more than LEVEL_FLOOR, and some member is not known to support that. */
#include "actors/gateway/api/core/core_private.h"
#include "messages/version.h"

bool api_awaits_level(const api_t *self, const call_t *call)
{
    return self->level < call->needed_level &&
           (call->needed_level <= LEVEL_FLOOR || call->needed_level <= self->peers_level);
}
