/* Reading the current keys under a prefix from an etcd database. */
#include "store/etcd/latest.h"

#include <stdlib.h>

#include "store/etcd/bolt_write.h"
#include "store/etcd/rows.h"
#include "tests/support/test.h"

typedef struct {
    int64_t main, sub;
    const char *key, *value; /* NULL = a deletion */
} row_t;

static void write_rows(const row_t *rows, size_t count, const bolt_layout_t *known,
                       bolt_layout_t *layout, buf_t *file)
{
    buf_clear(file);
    bolt_writer_t *writer = bolt_writer_new(known);
    bolt_writer_bucket(writer, ETCD_KEY);
    for (size_t i = 0; i < count; i++) {
        etcd_revision_t place = {
            .main = rows[i].main, .sub = rows[i].sub, .is_delete = !rows[i].value};
        uint8_t key[ETCD_TOMBSTONE_BYTES];
        buf_t kv = {0};
        if (rows[i].key) {
            buf_field_bytes(&kv, 1, slice_str(rows[i].key));
        }
        if (rows[i].value) {
            buf_field_bytes(&kv, 5, slice_str(rows[i].value));
        }
        bolt_writer_add(writer, slice(key, etcd_revision_write(key, &place)), buf_slice(&kv));
        buf_deinit(&kv);
    }
    bolt_writer_end(writer, layout);
    buf_append(file, bolt_writer_pages(writer)->data, bolt_writer_pages(writer)->len);
    bolt_writer_destroy(&writer);
}

/* "key=value …", or the error. */
static void expect(const row_t *rows, size_t count, const char *prefix, const char *expected)
{
    buf_t file = {0};
    buf_t found = {0};
    bolt_layout_t layout;
    bolt_layout_t again;
    bolt_t bolt;
    const char *why = NULL;
    etcd_latest_t latest;
    write_rows(rows, count, NULL, &layout, &file);
    write_rows(rows, count, &layout, &again, &file);
    assert_int_equal(bolt_open(&bolt, buf_slice(&file), &why), 0);
    char *error =
        etcd_latest_read(&(backup_chain_t){.bolt = bolt}, slice_str(prefix), INT64_MAX, &latest);
    buf_text(&found, error ? error : "");
    for (size_t i = 0; i < latest.count; i++) {
        const native_kv_t *kv = &latest.items[i];
        buf_printf(&found, "%.*s=%.*s ", (int)kv->key.len, (const char *)kv->key.data,
                   (int)kv->value.len, (const char *)kv->value.data);
    }
    buf_byte(&found, 0);
    assert_string_equal((const char *)found.data, expected);
    free(error);
    etcd_latest_deinit(&latest);
    buf_deinit(&found);
    buf_deinit(&file);
}

TEST(the_last_change_of_each_key_counts)
{
    static const row_t rows[] = {{2, 0, "/a/2", "old"}, {3, 0, "/b", "other"}, {4, 0, "/a/1", "v"},
                                 {5, 0, "/a/2", "new"}, {5, 1, "/a/3", "v"},   {6, 0, "/a/1", NULL},
                                 {7, 0, "/a/3", NULL},  {8, 0, "/a/3", "back"}};
    enum { COUNT = sizeof rows / sizeof *rows };
    expect(rows, COUNT, "/a/", "/a/2=new /a/3=back ");
    expect(rows, COUNT, "", "/a/2=new /a/3=back /b=other ");
    expect(rows, COUNT, "/c", "");
}

TEST(a_row_without_a_key_is_damage)
{
    static const row_t rows[] = {{2, 0, "/a", "v"}, {3, 0, NULL, "v"}};
    expect(rows, 2, "/a", "the database in the file is damaged");
}
