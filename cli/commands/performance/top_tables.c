#include "cli/commands/performance/top_tables.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/text/go_quote.h"
#include "base/text/json_writer.h"
#include "base/text/utf8.h"

const char *const top_sort_names[TOP_BY_COUNT] = {"time", "requests", "read", "written", "events"};
static const char *const load_fields[TOP_BY_COUNT] = {"time_us", "requests", "read_bytes",
                                                      "written_bytes", "watch_events"};

uint64_t top_amount(const Quoral__Load *load, top_sort_t measure)
{
    if (!load) {
        return 0;
    }
    const uint64_t amounts[TOP_BY_COUNT] = {load->time_us, load->requests, load->read_bytes,
                                            load->written_bytes, load->watch_events};
    return amounts[measure];
}

Quoral__TopCause top_cause(const Quoral__TopEntry *row, top_sort_t measure)
{
    for (size_t i = 0; i < row->n_causes; i++) {
        if (strcmp(row->causes[i]->measure, load_fields[measure]) == 0) {
            return *row->causes[i];
        }
    }
    return (Quoral__TopCause){.user = row->user, .client = row->client, .prefix = row->prefix};
}

size_t top_row_count(const Quoral__TopResponse *top, top_section_t section, size_t limit)
{
    const size_t counts[TOP_OF_COUNT] = {top->n_users,    top->n_hosts, top->n_clients,
                                         top->n_prefixes, top->n_keys,  top->n_largest_prefixes};
    return counts[section] < limit ? counts[section] : limit;
}

Quoral__TopEntry **top_rows(const Quoral__TopResponse *top, top_section_t section)
{
    Quoral__TopEntry **const rows[TOP_OF_COUNT] = {top->users, top->hosts, top->clients,
                                                   top->prefixes, top->keys};
    return rows[section];
}

/* Ties are broken by time and then by name, so that rows keep their place between refreshes. */
static int compare_rows(const void *left, const void *right, void *context)
{
    const Quoral__TopEntry *a = *(Quoral__TopEntry *const *)left;
    const Quoral__TopEntry *b = *(Quoral__TopEntry *const *)right;
    const top_sort_t measures[] = {*(const top_sort_t *)context, TOP_BY_TIME};
    for (size_t i = 0; i < sizeof measures / sizeof *measures; i++) {
        uint64_t of_a = top_amount(a->load, measures[i]);
        uint64_t of_b = top_amount(b->load, measures[i]);
        if (of_a != of_b) {
            return of_a > of_b ? -1 : 1;
        }
    }
    return slice_compare(slice(a->name.data, a->name.len), slice(b->name.data, b->name.len));
}

void top_sort(Quoral__TopResponse *top, top_sort_t measure)
{
    for (top_section_t section = 0; section < TOP_OF_SIZES; section++) {
        size_t count = top_row_count(top, section, SIZE_MAX);
        if (count > 1) {
            qsort_r(top_rows(top, section), count, sizeof(Quoral__TopEntry *), compare_rows,
                    &measure);
        }
    }
}

/* ---- JSON ---- */

static void write_load(json_writer_t *json, const char *name, const Quoral__Load *load)
{
    json_write_open(json, name, '{');
    for (top_sort_t measure = 0; measure < TOP_BY_COUNT; measure++) {
        json_write_u64(json, load_fields[measure], top_amount(load, measure));
    }
    json_write_close(json, '}');
}

void top_memory_uses(const Quoral__Memory *memory, top_memory_use_t uses[TOP_MEMORY_USES])
{
    uint64_t known =
        memory->requests + memory->responses + memory->watches + memory->log + memory->store;
    const top_memory_use_t all[TOP_MEMORY_USES] = {
        {"requests", memory->requests}, {"responses", memory->responses},
        {"watches", memory->watches},   {"log", memory->log},
        {"store", memory->store},       {"other", memory->used > known ? memory->used - known : 0}};
    memcpy(uses, all, sizeof all);
}

static void write_memory(json_writer_t *json, const Quoral__Memory *memory)
{
    top_memory_use_t uses[TOP_MEMORY_USES];
    top_memory_uses(memory, uses);
    json_write_open(json, "memory", '{');
    json_write_u64(json, "budget", memory->budget);
    json_write_u64(json, "used", memory->used);
    for (size_t i = 0; i < TOP_MEMORY_USES; i++) {
        json_write_u64(json, uses[i].name, uses[i].bytes);
    }
    json_write_close(json, '}');
}

static void write_members(json_writer_t *json, const Quoral__TopResponse *top, bool has_hex_ids)
{
    json_write_open(json, "members", '[');
    for (size_t i = 0; i < top->n_members; i++) {
        const Quoral__TopMember *member = top->members[i];
        json_write_open(json, NULL, '{');
        if (has_hex_ids) {
            json_write_format(json, "id", "%" PRIx64, member->id);
        } else {
            json_write_u64(json, "id", member->id);
        }
        json_write_text(json, "name", member->name);
        json_write_text(json, "missing", member->missing);
        write_load(json, "total", member->total);
        if (member->memory) {
            write_memory(json, member->memory);
        }
        json_write_close(json, '}');
    }
    json_write_close(json, ']');
}

static void write_row(json_writer_t *json, const Quoral__TopResponse *top, top_section_t section,
                      size_t index, top_sort_t sort)
{
    if (section == TOP_OF_SIZES) {
        const Quoral__PrefixSize *size = top->largest_prefixes[index];
        json_write_base64(json, "prefix", slice(size->prefix.data, size->prefix.len));
        json_write_u64(json, "bytes", size->bytes);
        return;
    }
    const Quoral__TopEntry *row = top_rows(top, section)[index];
    bool is_key = section == TOP_OF_PREFIXES || section == TOP_OF_KEYS;
    (is_key ? json_write_base64 : json_write_slice)(json, "name",
                                                    slice(row->name.data, row->name.len));
    json_write_bool(json, "is_truncated", row->is_truncated);
    write_load(json, "load", row->load);
    Quoral__TopCause cause = top_cause(row, sort);
    json_write_text(json, "user", cause.user);
    json_write_text(json, "client", cause.client);
    json_write_base64(json, "prefix", slice(cause.prefix.data, cause.prefix.len));
}

/* JSON allows DEL, C1 controls and bidirectional marks in strings, but a terminal would act on them. */
static void append_inert(buf_t *out, slice_t json)
{
    for (size_t len = 0; json.len > 0; json = slice_skip(json, len)) {
        len = utf8_length(json); /* the writer's output is valid UTF-8 */
        uint32_t code = utf8_code(json);
        if (code > '~' && code <= UINT16_MAX && !go_is_print(code)) {
            buf_printf(out, "\\u%04x", code);
        } else {
            buf_append(out, json.data, len);
        }
    }
}

void top_json(buf_t *out, const Quoral__TopResponse *top, top_sort_t sort, size_t limit,
              bool has_hex_ids)
{
    static const char *const names[TOP_OF_COUNT] = {"users",    "hosts", "clients",
                                                    "prefixes", "keys",  "largest_prefixes"};
    buf_t text = {0};
    json_writer_t json = {.out = &text};
    json_write_open(&json, NULL, '{');
    json_write_u64(&json, "window_ms", top->window_ms);
    write_load(&json, "total", top->total);
    write_load(&json, "resolution", top->resolution);
    write_members(&json, top, has_hex_ids);
    for (top_section_t section = 0; section < TOP_OF_COUNT; section++) {
        json_write_open(&json, names[section], '[');
        for (size_t i = 0; i < top_row_count(top, section, limit); i++) {
            json_write_open(&json, NULL, '{');
            write_row(&json, top, section, i, sort);
            json_write_close(&json, '}');
        }
        json_write_close(&json, ']');
    }
    json_write_close(&json, '}');
    append_inert(out, buf_slice(&text));
    buf_byte(out, '\n');
    buf_deinit(&text);
}
