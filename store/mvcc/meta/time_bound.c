#include "store/mvcc/meta/time_bound.h"

#include "base/buf.h"
#include "messages/limits.h"

#define META_TIME_BOUND "time_bound"

enum { STEP_MS = 1000 };

int time_bound_read(const kv_reader_t *reader, uint64_t *latest_ms)
{
    int rc = mvcc_meta_number(reader, META_TIME_BOUND, latest_ms);
    return rc == 0 && *latest_ms > LIMIT_TIME_MS ? KV_ECORRUPT : rc;
}

/* Rounds up to the end of the second. The result depends only on the log, so all members store the same bound. */
int time_bound_raise(mvcc_t *mvcc, uint64_t time_ms, uint64_t *latest_ms)
{
    if (time_ms <= *latest_ms) {
        return 0;
    }
    *latest_ms = time_ms / STEP_MS * STEP_MS + (STEP_MS - 1);
    uint8_t value[10];
    return mvcc_meta_put(mvcc, META_TIME_BOUND, slice(value, varint_write(value, *latest_ms)));
}
