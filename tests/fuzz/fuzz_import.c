/* Fuzzes the import of etcd databases with arbitrary rows. A database is either rejected with a reason, or yields a
 * store whose revisions are readable and whose final state matches what latest.h finds in the file. The input encodes
 * each row as a kind, a value length and a value. History keys are generated in ascending order. */
#include <assert.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/wire.h"
#include "store/etcd/bolt_write.h"
#include "store/etcd/import.h"
#include "store/etcd/latest.h"
#include "store/etcd/rows.h"
#include "store/mvcc/mvcc_read.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

/* Most rows go to the history bucket. */
static const char *const buckets[] = {ETCD_ALARM, ETCD_AUTH_USERS, ETCD_KEY, ETCD_LEASE};
enum { ALARMS, USERS, HISTORY, LEASES, BUCKETS };

static size_t bucket_of(uint8_t what)
{
    return what == UINT8_MAX ? ALARMS : what % 8 == 1 ? USERS : what % 8 == 2 ? LEASES : HISTORY;
}

/* Returns the key of the bucket's next row. */
static slice_t next_key(size_t bucket, uint8_t what, etcd_revision_t *place, uint8_t buffer[])
{
    if (bucket != HISTORY) {
        write_be(buffer, (uint64_t)++place->main, 8);
        return slice(buffer, 8);
    }
    place->sub = what % 3 ? 0 : place->sub + 1;
    place->main += what % 3;
    place->is_delete = what % 5 == 0;
    return slice(buffer, etcd_revision_write(buffer, place));
}

/* Writes a row's value. History and lease rows are usually well-formed, with field values taken from the input. */
static void write_value(size_t bucket, const etcd_revision_t *place, slice_t input, buf_t *out)
{
    uint8_t odd = input.len ? input.data[0] : 0;
    buf_clear(out);
    if (bucket == HISTORY && odd != UINT8_MAX) {
        buf_field_bytes(out, 1, slice("abc", 1 + odd % 3));
        buf_field_u64(out, 2, 1);
        buf_field_u64(out, 3, (uint64_t)place->main);
        buf_field_u64(out, 4, 1 + odd / 3);
        buf_field_u64(out, 6, odd % 4);
    } else if (bucket == LEASES) {
        buf_field_u64(out, 1, (uint64_t)place->main);
    }
    buf_append(out, input.data, odd % 8 ? 0 : input.len);
}

static void write_rows(slice_t input, const bolt_layout_t *known, bolt_layout_t *layout, buf_t *out)
{
    bolt_writer_t *writer = bolt_writer_new(known);
    for (size_t b = 0; b < BUCKETS; b++) {
        uint8_t buffer[ETCD_TOMBSTONE_BYTES];
        etcd_revision_t place = {.main = b == HISTORY};
        buf_t value = {0};
        bolt_writer_bucket(writer, buckets[b]);
        for (slice_t rest = input; rest.len > 2;) {
            size_t size = rest.data[1] % 16u;
            size = size < rest.len - 2 ? size : rest.len - 2;
            if (bucket_of(rest.data[0]) == b) {
                slice_t key = next_key(b, rest.data[0] / 8, &place, buffer);
                write_value(b, &place, slice(rest.data + 2, size), &value);
                bolt_writer_add(writer, key, buf_slice(&value));
            }
            rest = slice_skip(rest, 2 + size);
        }
        buf_deinit(&value);
    }
    bolt_writer_end(writer, layout);
    buf_append(out, bolt_writer_pages(writer)->data, bolt_writer_pages(writer)->len);
    bolt_writer_destroy(&writer);
}

static void read_all(const kv_reader_t *reader)
{
    mvcc_head_t head;
    int rc = mvcc_head(reader, &head);
    assert(rc == 0);
    for (int64_t revision = 1; revision <= head.revision; revision++) {
        mvcc_range_t range = {.interval = {slice("", 1), slice("", 1)}, .revision = revision};
        buf_t out = {0};
        rc = mvcc_range(reader, &head, &range, &out);
        assert(rc == 0);
        buf_deinit(&out);
    }
    (void)rc;
}

static void compare_latest(const kv_reader_t *reader, const bolt_t *file)
{
    mvcc_head_t head;
    etcd_latest_t latest;
    int rc = mvcc_head(reader, &head);
    char *error =
        etcd_latest_read(&(backup_chain_t){.bolt = *file}, slice(NULL, 0), INT64_MAX, &latest);
    assert(rc == 0 && !error);
    mvcc_range_t range = {.interval = {slice("", 1), slice("", 1)}};
    buf_t out = {0};
    rc = mvcc_range(reader, &head, &range, &out);
    assert(rc == 0);
    size_t count = 0;
    wire_field_t field;
    for (slice_t rest = buf_slice(&out); wire_next(&rest, &field) == 0;) {
        native_kv_t kv;
        if (field.number == 2) {
            rc = native_kv_read(field.data, &kv);
            assert(rc == 0 && count < latest.count);
            assert(slice_equal(kv.key, latest.items[count].key));
            assert(slice_equal(kv.value, latest.items[count].value));
            assert(kv.lease == latest.items[count].lease);
            count++;
        }
    }
    assert(count == latest.count);
    free(error);
    etcd_latest_deinit(&latest);
    buf_deinit(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    bolt_layout_t layout;
    bolt_layout_t again;
    bolt_t bolt;
    buf_t file = {0};
    const char *why = NULL;
    write_rows(slice(data, len), NULL, &layout, &file);
    write_rows(slice(data, len), &layout, &again, &file);
    int rc = bolt_open(&bolt, buf_slice(&file), &why);
    assert(rc == 0);
    (void)rc;
    kv_t *kv = kv_memory_new();
    imported_t imported;
    char *error = import_chain(&(backup_chain_t){.bolt = bolt}, &(import_cfg_t){0}, kv, &imported);
    if (!error) {
        read_all(kv_latest(kv));
        compare_latest(kv_latest(kv), &bolt);
    }
    free(error);
    kv_close(&kv);
    buf_deinit(&file);
    return 0;
}
