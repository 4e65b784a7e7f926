#include "store/etcd/wal_scan.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/containers/hash.h"
#include "base/encoding/crc32c.h"
#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"

enum { FRAME_BYTES = 8, SECTOR_BYTES = 512 };

typedef enum {
    RECORD_METADATA = 1,
    RECORD_ENTRY = 2,
    RECORD_STATE = 3,
    RECORD_CRC = 4,
    RECORD_SNAPSHOT = 5
} etcd_record_type_t;

typedef struct {
    uint64_t type;
    uint32_t crc;
    slice_t data;
} etcd_record_t;

void wal_scan_begin(wal_scan_t *self, uint64_t applied)
{
    *self = (wal_scan_t){.applied = applied};
}

bool wal_scan_is_ahead(const wal_scan_t *self)
{
    return self->missing > 0 || (self->snapshot > 0 && self->snapshot <= self->commit);
}

/* ---- records ---- */

static bool parse_record(slice_t bytes, etcd_record_t *record)
{
    wire_field_t field;
    int rc = 0;
    *record = (etcd_record_t){0};
    while ((rc = wire_next(&bytes, &field)) == 0) {
        switch (field.number) {
        case PB_ETCD_WAL_RECORD_TYPE: record->type = field.value; break;
        case PB_ETCD_WAL_RECORD_CRC: record->crc = (uint32_t)field.value; break;
        case PB_ETCD_WAL_RECORD_DATA: record->data = field.data; break;
        default: break;
        }
    }
    return rc == WIRE_END;
}

/* Decodes an Entry, a HardState or a Snapshot. Integer fields go into `numbers`, indexed by field number, and an
 * entry's data goes into *request. */
static bool parse_numbers(slice_t data, uint64_t numbers[PB_ETCD_ENTRY_DATA], slice_t *request)
{
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&data, &field)) == 0) {
        if (field.number < PB_ETCD_ENTRY_DATA) {
            numbers[field.number] = field.value;
        } else if (field.number == PB_ETCD_ENTRY_DATA) {
            *request = field.data;
        }
    }
    return rc == WIRE_END;
}

/* Whether the request could have changed keys, leases, users or alarms. etcd 3.4 and earlier do not advance the
 * database's index for other requests, so even after a clean shutdown the WAL ends with some of them. */
static bool may_change(slice_t request)
{
    /* The envelope, reads, authentication and changes of cluster attributes. A v2 request is harmless too. When it is
     * not wrapped in an InternalRaftRequest, its method has the same field number as the wrapped request. */
    static const uint32_t harmless[] = {PB_INTERNAL_RAFT_REQUEST_ID,
                                        PB_INTERNAL_RAFT_REQUEST_RANGE,
                                        PB_INTERNAL_RAFT_REQUEST_HEADER,
                                        PB_ETCD_REQUEST_AUTHENTICATE,
                                        PB_ETCD_REQUEST_AUTH_STATUS,
                                        PB_ETCD_REQUEST_USER_GET,
                                        PB_ETCD_REQUEST_USER_LIST,
                                        PB_ETCD_REQUEST_ROLE_LIST,
                                        PB_ETCD_REQUEST_ROLE_GET,
                                        PB_INTERNAL_RAFT_REQUEST_CLUSTER_VERSION_SET,
                                        PB_INTERNAL_RAFT_REQUEST_CLUSTER_MEMBER_ATTR_SET,
                                        PB_ETCD_REQUEST_DOWNGRADE_INFO_SET};
    wire_field_t field;
    bool changes = false;
    int rc = 0;
    while ((rc = wire_next(&request, &field)) == 0 && field.number != PB_ETCD_REQUEST_V2) {
        bool is_harmless = false;
        for (size_t i = 0; i < sizeof harmless / sizeof *harmless; i++) {
            is_harmless = is_harmless || field.number == harmless[i];
        }
        changes = changes || !is_harmless;
    }
    return rc == WIRE_MALFORMED || (rc == WIRE_END && changes);
}

/* An entry replaces all earlier records with the same or a higher index. */
static char *take_entry(wal_scan_t *self, uint64_t index, bool changes)
{
    if (self->last && index > self->last + 1) {
        return xasprintf("entries are missing: entry %" PRIu64 " follows entry %" PRIu64, index,
                         self->last);
    }
    if (index <= self->missing) {
        self->missing = 0;
    }
    if (changes && !self->missing && index > self->applied) {
        self->missing = index;
    }
    self->last = index;
    return NULL;
}

static void take_snapshot(wal_scan_t *self, uint64_t index)
{
    if (index > self->applied && (!self->snapshot || index < self->snapshot)) {
        self->snapshot = index;
    }
    if (index > self->last) { /* sent by the leader; the log continues after it */
        self->last = index;
    }
}

static char *take_record(wal_scan_t *self, const etcd_record_t *record)
{
    uint64_t numbers[PB_ETCD_ENTRY_DATA] = {0};
    slice_t request = {0};
    if (record->type == RECORD_METADATA) {
        uint64_t identity = hash_slice(record->data);
        bool is_other = self->has_metadata && identity != self->identity;
        self->has_metadata = true;
        self->identity = identity;
        return is_other ? xstrdup("the segment belongs to another member") : NULL;
    }
    if (!parse_numbers(record->data, numbers, &request)) {
        return xstrdup("a record cannot be read");
    }
    switch (record->type) {
    case RECORD_ENTRY:
        return take_entry(self, numbers[PB_ETCD_ENTRY_INDEX],
                          !numbers[PB_ETCD_ENTRY_TYPE] && may_change(request));
    case RECORD_STATE: self->commit = numbers[PB_ETCD_HARD_STATE_COMMIT]; return NULL;
    case RECORD_SNAPSHOT: take_snapshot(self, numbers[PB_ETCD_WAL_SNAPSHOT_INDEX]); return NULL;
    default: return xasprintf("unknown record type %" PRIu64, record->type);
    }
}

/* ---- frames ---- */

/* A torn write leaves sectors that are still all zeros. */
static bool has_zero_sector(slice_t bytes, size_t offset)
{
    while (bytes.len) {
        size_t count = SECTOR_BYTES - offset % SECTOR_BYTES;
        count = count < bytes.len ? count : bytes.len;
        size_t zeros = 0;
        while (zeros < count && bytes.data[zeros] == 0) {
            zeros++;
        }
        if (zeros == count) {
            return true;
        }
        offset += count;
        bytes = slice_skip(bytes, count);
    }
    return false;
}

/* Verifies and advances the running CRC. It spans all segments, and each segment starts with its current value. */
static bool continues_crc(wal_scan_t *self, const etcd_record_t *record)
{
    if (record->type == RECORD_CRC) {
        bool is_next = !self->has_crc || self->crc == record->crc;
        self->has_crc = true;
        self->crc = record->crc;
        return is_next;
    }
    uint32_t crc =
        record->data.len ? crc32c(self->crc, record->data.data, record->data.len) : self->crc;
    if (crc == record->crc) {
        self->crc = crc;
    }
    return crc == record->crc;
}

/* Returns 0 with the next record, or 1 at the end. If the end is caused by damage, *why is set. */
static int next_record(wal_scan_t *self, slice_t *rest, size_t offset, bool is_last,
                       etcd_record_t *record, const char **why)
{
    uint64_t field = 0;
    if (rest->len < FRAME_BYTES) {
        return 1;
    }
    memcpy(&field, rest->data, sizeof field);
    if (field == 0) {
        return 1;
    }
    uint64_t len = field & (((uint64_t)1 << 56) - 1);
    uint64_t padding = field >> 63 ? (field >> 56) & 7 : 0;
    slice_t content = slice_skip(*rest, FRAME_BYTES);
    if (len + padding > content.len) {
        *why = is_last ? NULL : "a record is truncated";
        return 1;
    }
    content.len = len + padding;
    if (!parse_record(slice(content.data, len), record) || !continues_crc(self, record)) {
        bool is_torn = is_last && has_zero_sector(content, offset + FRAME_BYTES);
        *why = is_torn ? NULL : "a record has a wrong checksum";
        return 1;
    }
    *rest = slice_skip(*rest, FRAME_BYTES + len + padding);
    return 0;
}

char *wal_scan_segment(wal_scan_t *self, slice_t bytes, bool is_last)
{
    slice_t rest = bytes;
    etcd_record_t record;
    const char *why = NULL;
    char *error = NULL;
    size_t offset = 0;
    while (!error && next_record(self, &rest, offset, is_last, &record, &why) == 0) {
        bool is_first = offset == 0;
        if (is_first != (record.type == RECORD_CRC)) {
            error = xstrdup("the record that starts the checksum chain is missing or misplaced");
        } else if (!is_first) {
            error = take_record(self, &record);
        }
        offset = error ? offset : bytes.len - rest.len;
    }
    if (!error && why) {
        error = xstrdup(why);
    }
    if (!error) {
        return NULL;
    }
    char *text = xasprintf("%s, at byte %zu", error, offset);
    free(error);
    return text;
}
