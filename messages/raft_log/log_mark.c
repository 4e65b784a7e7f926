#include "messages/raft_log/log_mark.h"

#include "base/encoding/crc32c.h"

/* A request begins with the random ID of the process that proposed it. Members compare their checksums, so this
 * number and the formula must never change. */
enum { CHECKED_BYTES = 64 };

log_mark_t log_mark_of(const entry_t *entry, log_fingerprint_t before)
{
    log_mark_t mark = {.index = entry->index, .term = entry->term, .fingerprint = before};
    if (entry->time_ms) {
        slice_t payload = bytes_slice(entry->payload);
        size_t checked = payload.len < CHECKED_BYTES ? payload.len : CHECKED_BYTES;
        mark.fingerprint.time_ms = entry->time_ms;
        mark.fingerprint.checksum = crc32c((uint32_t)payload.len, payload.data, checked);
    }
    return mark;
}

bool log_marks_contradict(log_mark_t a, log_mark_t b)
{
    if (a.index == 0 || b.index == 0) {
        return false;
    }
    bool are_known = a.fingerprint.time_ms && b.fingerprint.time_ms;
    if (a.index == b.index) {
        bool are_equal = a.fingerprint.time_ms == b.fingerprint.time_ms &&
                         a.fingerprint.checksum == b.fingerprint.checksum;
        return a.term != b.term || (are_known && !are_equal);
    }
    /* Neither terms nor timestamps ever decrease along a log. */
    const log_mark_t *first = a.index < b.index ? &a : &b;
    const log_mark_t *second = a.index < b.index ? &b : &a;
    return first->term > second->term ||
           (are_known && first->fingerprint.time_ms > second->fingerprint.time_ms);
}
