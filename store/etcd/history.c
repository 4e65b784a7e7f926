#include "store/etcd/history.h"

#include <inttypes.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"

char *etcd_revision_check(slice_t key, etcd_revision_t *place)
{
    if (etcd_revision_parse(key, place)) {
        return NULL;
    }
    if (key.len != ETCD_REVISION_BYTES && key.len != ETCD_TOMBSTONE_BYTES) {
        return xasprintf("invalid revision length: %zu", key.len);
    }
    if (key.data[8] != '_') {
        return xasprintf("invalid separator in bucket key: 0x%02x", key.data[8]);
    }
    int64_t main = (int64_t)read_be(key.data, 8);
    int64_t sub = (int64_t)read_be(key.data + 9, 8);
    return main < 0 || sub < 0
               ? xasprintf("negative revision: main=%" PRId64 " sub=%" PRId64, main, sub)
               : xasprintf("invalid marker after a revision: 0x%02x",
                           key.data[ETCD_REVISION_BYTES]);
}

char *etcd_compacted(const bolt_t *file, int64_t *revision)
{
    static const char *const marks[] = {"scheduledCompactRev", "finishedCompactRev"};
    *revision = -1;
    for (size_t i = 0; i < sizeof marks / sizeof *marks; i++) {
        slice_t value;
        etcd_revision_t place = {0};
        int rc = bolt_get(file, ETCD_META, slice_str(marks[i]), &value);
        if (rc == BOLT_MALFORMED) {
            return xstrdup(BOLT_DAMAGED);
        }
        char *error = rc == 0 ? etcd_revision_check(value, &place) : NULL;
        if (error) {
            return error;
        }
        if (rc == 0 && place.main > *revision) {
            *revision = place.main;
        }
    }
    return NULL;
}

char *etcd_applied(const bolt_t *file, uint64_t *index)
{
    slice_t value;
    int rc = bolt_get(file, ETCD_META, slice_str("consistent_index"), &value);
    bool is_present = rc == 0 && value.len == sizeof *index;
    *index = is_present ? read_be(value.data, sizeof *index) : 0;
    return is_present || rc == BOLT_END ? NULL : xstrdup(BOLT_DAMAGED);
}

bool etcd_key_of(slice_t kv, slice_t *key)
{
    wire_field_t field;
    int rc = 0;
    *key = slice(NULL, 0);
    while ((rc = wire_next(&kv, &field)) == 0) {
        if ((field.number == PB_KEY_VALUE_KEY || field.number == PB_KEY_VALUE_VALUE) &&
            field.type != WIRE_LEN) {
            return false;
        }
        *key = field.number == PB_KEY_VALUE_KEY ? field.data : *key;
    }
    return rc == WIRE_END;
}
