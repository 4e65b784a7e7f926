/* This function has its own file, so that tests which replace the request core can still link it. */
#include "actors/gateway/api/api.h"
#include "base/memory/memory_shares.h"

size_t api_whole_bytes_max(const api_cfg_t *cfg)
{
    enum { OTHER_WORK_BYTES = 192 << 20 };
    size_t budget = memory_fraction(cfg->memory, 1, OTHER_WORK_BYTES + LIMIT_ANSWER_BYTES);
    size_t share = budget / SHARE_WHOLE_RESPONSE;
    size_t bytes = budget > OTHER_WORK_BYTES + share ? budget - OTHER_WORK_BYTES : share;
    size_t allowed = memory_response_bytes(cfg->memory, cfg->max_response_bytes);
    return bytes > allowed ? bytes : allowed;
}
