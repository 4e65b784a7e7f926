#include "cli/service/bridge/bridge_timeout.h"

#include <string.h>

#include "base/slice.h"
#include "base/xalloc.h"

char *bridge_timeout_explain(const quoral_result_t *result, const char *setting)
{
    const char *text = quoral_result_text(result);
    if (quoral_result_code(result) != QUORAL_DEADLINE_EXCEEDED ||
        !slice_starts_with(slice_str(text), slice_str("quoral: ")) ||
        !strstr(text, "timed out after")) {
        return NULL;
    }
    return xasprintf(
        "%s. To wait longer, raise %s%s", text, setting,
        strstr(text, " are busy")
            ? ". To run more requests at a time, add workers or raise their --concurrency"
            : "");
}
