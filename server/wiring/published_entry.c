#include "server/wiring/published_entry.h"

#include "base/wire.h"
#include "messages/field_numbers.h"
#include "messages/raft_log/operations.h"

static bool publishes(const entry_t *entry, uint64_t member_id)
{
    slice_t request = wire_get_bytes(bytes_slice(entry->payload), OP_MEMBER_ATTR_SET);
    return entry->type == ENTRY_NORMAL && request.len > 0 &&
           wire_get_u64(request, PB_CLUSTER_MEMBER_ATTR_SET_REQUEST_MEMBER_ID) == member_id;
}

bool published_entry_is_in_wal(const wal_recovered_t *log)
{
    for (size_t i = 0; i < log->entries.count; i++) {
        if (publishes(&log->entries.items[i], log->identity.member_id)) {
            return true;
        }
    }
    return false;
}
