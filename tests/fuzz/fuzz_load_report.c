/* Fuzzes the load reports of other members: whatever they contain, the tables are a valid quoral.TopResponse. */
#include <native.pb-c.h>

#include "actors/support/maintenance/top_tables.h"
#include "base/text/utf8.h"
#include "messages/actor/msg.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check(Quoral__TopEntry **entries, size_t count, const Quoral__Load *total)
{
    for (size_t i = 0; i < count; i++) {
        const Quoral__TopEntry *entry = entries[i];
        if (entry->name.len > LOAD_KEY_BYTES || entry->load->requests > total->requests ||
            !utf8_is_valid(slice_str(entry->user)) || !utf8_is_valid(slice_str(entry->client))) {
            __builtin_trap();
        }
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const slice_t reports[] = {slice(data, size), slice(data, size / 2)};
    top_tables_t *tables = top_tables_new(reports, 2);
    buf_t out = {0};
    top_tables_append_total(tables, &out);
    top_tables_append(tables, TOP_LIMIT_MAX, &out);
    Quoral__TopResponse *top = quoral__top_response__unpack(NULL, out.len, out.data);
    if (!top) {
        __builtin_trap();
    }
    check(top->users, top->n_users, top->total);
    check(top->hosts, top->n_hosts, top->total);
    check(top->clients, top->n_clients, top->total);
    check(top->prefixes, top->n_prefixes, top->total);
    check(top->keys, top->n_keys, top->total);
    quoral__top_response__free_unpacked(top, NULL);
    buf_deinit(&out);
    top_tables_destroy(&tables);
    return 0;
}
