#include "store/etcd/description.h"

#include "base/big_endian.h"
#include "base/wire.h"
#include "messages/field_numbers.h"
#include "store/etcd/rows.h"

void description_write(const description_t *self, buf_t *out)
{
    buf_field_u64(out, PB_BACKUP_DESCRIPTION_HISTORY, self->history);
    buf_field_u64(out, PB_BACKUP_DESCRIPTION_REVISION, (uint64_t)self->revision);
    buf_field_u64(out, PB_BACKUP_DESCRIPTION_REVISION_MS, self->revision_ms);
    buf_field_u64(out, PB_BACKUP_DESCRIPTION_TIME_MS, self->time_ms);
    buf_field_u64(out, PB_BACKUP_DESCRIPTION_COMPACTED, (uint64_t)self->compacted);
    buf_field_u64(out, PB_BACKUP_DESCRIPTION_AFTER, (uint64_t)self->after);
    buf_field_u64(out, PB_BACKUP_DESCRIPTION_AFTER_MS, self->after_ms);
    buf_field_u64(out, PB_BACKUP_DESCRIPTION_LEASES_DIGEST, self->leases_digest);
}

bool description_parse(slice_t wire, description_t *out)
{
    description_t read = {
        .history = wire_get_u64(wire, PB_BACKUP_DESCRIPTION_HISTORY),
        .revision = (int64_t)wire_get_u64(wire, PB_BACKUP_DESCRIPTION_REVISION),
        .revision_ms = wire_get_u64(wire, PB_BACKUP_DESCRIPTION_REVISION_MS),
        .time_ms = wire_get_u64(wire, PB_BACKUP_DESCRIPTION_TIME_MS),
        .compacted = (int64_t)wire_get_u64(wire, PB_BACKUP_DESCRIPTION_COMPACTED),
        .after = (int64_t)wire_get_u64(wire, PB_BACKUP_DESCRIPTION_AFTER),
        .after_ms = wire_get_u64(wire, PB_BACKUP_DESCRIPTION_AFTER_MS),
        .leases_digest = wire_get_u64(wire, PB_BACKUP_DESCRIPTION_LEASES_DIGEST),
    };
    bool is_valid = wire_is_valid(wire) && read.revision > 0 && read.compacted >= 0 &&
                    read.compacted <= read.revision;
    *out = is_valid ? read : (description_t){0};
    return is_valid;
}

bool description_read(const bolt_t *file, description_t *out)
{
    slice_t row = {0};
    bool is_found = bolt_get(file, QUORAL_BUCKET, slice_str(DESCRIPTION_ROW), &row) == 0;
    return description_parse(is_found ? row : slice(NULL, 0), out);
}

/* A follower takes its first snapshot before it is expected, so all of its files count as expecting it. */
uint64_t description_backup_epoch(const bolt_t *file)
{
    description_t about;
    slice_t row = {0};
    bool is_from_follower = description_read(file, &about) && about.leases_digest != 0;
    bool has_epoch = bolt_get(file, QUORAL_BUCKET, slice_str(EPOCH_ROW), &row) == 0 &&
                     row.len == sizeof(uint64_t);
    return (has_epoch ? read_be(row.data, row.len) : 0) | is_from_follower;
}

bool description_keeps_checkpoints(const bolt_t *file)
{
    slice_t row = {0};
    return bolt_get(file, QUORAL_BUCKET, slice_str(CHECKPOINTS_ROW), &row) == 0;
}
