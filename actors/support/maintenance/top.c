#include "actors/support/maintenance/top.h"

#include <assert.h>

#include "actors/support/maintenance/maintenance_private.h"
#include "base/time/deadline.h"
#include "base/wire.h"
#include "messages/field_numbers.h"

enum {
    WINDOW_US = TOP_WINDOW_S * 1000000,
    MEMORY_VALID_US = 1000000,
    SCAN_VALID_US = 5000000,
    /* A sample of large values can be gigabytes. It is reused for longer, so that a live view reads at most 20 MB/s. */
    SCAN_BYTES_PER_US = 20
};

/* ---- this member's load ---- */

static void clear_cache(top_cache_t *cache)
{
    top_tables_destroy(&cache->tables);
    while (cache->count) {
        bytes_unref(&cache->reports[--cache->count]);
    }
}

static void drop_oldest(top_t *self)
{
    bytes_unref(&self->intervals[0].report);
    bytes_unref(&self->own);
    self->interval_count--;
    memmove(self->intervals, self->intervals + 1, self->interval_count * sizeof *self->intervals);
}

static void drop_expired(top_t *self, uint64_t now_us)
{
    while (self->interval_count && now_us >= self->intervals[0].received_us + WINDOW_US) {
        drop_oldest(self);
    }
}

void top_on_load(top_t *self, bytes_t **report_p, uint64_t now_us)
{
    drop_expired(self, now_us);
    if (self->interval_count == TOP_INTERVALS) {
        drop_oldest(self);
    }
    bytes_unref(&self->own);
    self->intervals[self->interval_count].received_us = now_us;
    self->intervals[self->interval_count++].report = bytes_take(report_p);
}

static void append_own_memory(const maintenance_cfg_t *cfg, buf_t *report)
{
    static_assert(METRIC_MEMORY_STORE - METRIC_MEMORY_REQUESTS ==
                      PB_NATIVE_MEMORY_STORE - PB_NATIVE_MEMORY_REQUESTS,
                  "each use has a metric and a field, in the same order");
    buf_t fields = {0};
    buf_field_u64(&fields, PB_NATIVE_MEMORY_BUDGET, cfg->memory->limit);
    buf_field_u64(&fields, PB_NATIVE_MEMORY_USED, memory_used(cfg->memory));
    for (metric_t use = METRIC_MEMORY_REQUESTS; use <= METRIC_MEMORY_STORE; use++) {
        uint64_t bytes = 0;
        for (size_t i = 0; i < ACTOR_COUNT + cfg->extra_gateways; i++) {
            bytes += metrics_get(&cfg->all_metrics[i], use);
        }
        buf_field_u64(&fields, PB_NATIVE_MEMORY_REQUESTS + use - METRIC_MEMORY_REQUESTS, bytes);
    }
    buf_field_bytes(report, PB_LOAD_REPORT_MEMORY, buf_slice(&fields));
    buf_deinit(&fields);
}

bytes_t *top_own_report(maintenance_t *maintenance, uint64_t now_us)
{
    top_t *self = &maintenance->top;
    drop_expired(self, now_us);
    if (!self->own || now_us >= self->own_expires_us) {
        bytes_unref(&self->own);
        self->own_expires_us = now_us + MEMORY_VALID_US;
        buf_t report = {0};
        if (maintenance->cfg.memory) {
            append_own_memory(&maintenance->cfg, &report);
        }
        for (size_t i = 0; i < self->interval_count; i++) {
            slice_t interval = bytes_slice(self->intervals[i].report);
            buf_append(&report, interval.data, interval.len);
        }
        self->own = buf_bytes(&report);
        buf_deinit(&report);
    }
    return bytes_ref(self->own);
}

/* ---- the largest prefixes ---- */

static void end_scan(top_t *self)
{
    prefix_sizes_destroy(&self->scan);
    kv_snapshot_destroy(&self->snapshot);
    shared_unref(&self->scanned_store);
}

void top_refresh_prefixes(maintenance_t *self, uint64_t now_us, outbox_t *out)
{
    top_t *top = &self->top;
    if (!self->store || top->scan || now_us < top->scan_expires_us) {
        return;
    }
    maintenance_view_t view = {0};
    store_capacity_t usage = {0};
    if (!maintenance_view_open(self, &view, out)) {
        maintenance_view_close(&view);
    } else if (capacity_measure(&self->cfg.quota, shared_object(self->store), view.reader,
                                &usage)) {
        maintenance_fail(self, out);
        maintenance_view_close(&view);
    } else {
        top->used_bytes = usage.used_bytes;
        top->scanned_store = shared_ref(self->store);
        top->snapshot = view.snapshot;
        top->scan = prefix_sizes_new(view.reader, &view.head);
    }
}

void top_step(maintenance_t *self, uint64_t now_us, outbox_t *out)
{
    top_t *top = &self->top;
    int rc = top->scan ? prefix_sizes_step(top->scan) : MVCC_MORE_WORK;
    if (rc == MVCC_MORE_WORK) {
        return;
    }
    if (rc < 0) {
        maintenance_fail(self, out);
    } else {
        top->largest_count =
            prefix_sizes_list(top->scan, top->used_bytes, top->largest, TOP_LIMIT_MAX);
        top->scan_expires_us =
            now_us + SCAN_VALID_US + prefix_sizes_read_bytes(top->scan) / SCAN_BYTES_PER_US;
    }
    end_scan(top);
}

static void append_largest(const top_t *self, size_t limit, buf_t *out)
{
    buf_t fields = {0};
    for (size_t i = 0; i < self->largest_count && i < limit; i++) {
        const prefix_size_t *size = &self->largest[i];
        buf_clear(&fields);
        buf_field_bytes(&fields, PB_NATIVE_PREFIX_SIZE_PREFIX, slice(size->prefix, size->len));
        buf_field_u64(&fields, PB_NATIVE_PREFIX_SIZE_BYTES, size->bytes);
        buf_field_bytes(out, PB_NATIVE_TOP_RESPONSE_LARGEST_PREFIXES, buf_slice(&fields));
    }
    buf_deinit(&fields);
}

/* ---- responses ---- */

static const top_tables_t *tables_of(top_t *self, const msg_overview_t *reports)
{
    assert(reports->count <= LIMIT_MEMBERS);
    top_cache_t *cache = reports->count == 1 ? &self->of_one : &self->of_several;
    bool is_current = cache->tables && cache->count == reports->count;
    for (size_t i = 0; is_current && i < reports->count; i++) {
        is_current = cache->reports[i] == reports->items[i].text;
    }
    if (!is_current) {
        slice_t slices[LIMIT_MEMBERS];
        clear_cache(cache);
        for (; cache->count < reports->count; cache->count++) {
            cache->reports[cache->count] = bytes_ref(reports->items[cache->count].text);
            slices[cache->count] = bytes_slice(cache->reports[cache->count]);
        }
        cache->tables = top_tables_new(slices, cache->count);
    }
    return cache->tables;
}

/* The fields are encoded again, so that a malformed report cannot make the whole response unreadable. */
static void append_memory(slice_t report, buf_t *out)
{
    wire_field_t memory, field;
    if (wire_next(&report, &memory) != 0 || memory.number != PB_LOAD_REPORT_MEMORY ||
        memory.type != WIRE_LEN) {
        return;
    }
    buf_t fields = {0};
    while (wire_next(&memory.data, &field) == 0 && field.type == WIRE_VARINT) {
        buf_field_u64(&fields, field.number, field.value);
    }
    buf_field_bytes(out, PB_NATIVE_TOP_MEMBER_MEMORY, buf_slice(&fields));
    buf_deinit(&fields);
}

void top_respond(top_t *self, msg_overview_t *response)
{
    const top_tables_t *tables = tables_of(self, response);
    buf_t fields = {0};
    for (size_t i = 0; i < response->count; i++) {
        if (response->items[i].text) {
            bytes_t *total = top_tables_report_total(tables, i);
            buf_field_bytes(&fields, PB_NATIVE_TOP_MEMBER_TOTAL, bytes_slice(total));
            bytes_unref(&total);
            append_memory(bytes_slice(response->items[i].text), &fields);
            bytes_unref(&response->items[i].text);
            response->items[i].text = buf_bytes(&fields);
            buf_clear(&fields);
        }
    }
    buf_field_u64(&fields, PB_NATIVE_TOP_RESPONSE_WINDOW_MS, WINDOW_US / 1000);
    top_tables_append_total(tables, &fields);
    response->top_head = buf_bytes(&fields);
    buf_clear(&fields);
    top_tables_append(tables, response->top_limit, &fields);
    append_largest(self, response->top_limit, &fields);
    top_tables_append_resolution(tables, &fields);
    response->top_tail = buf_bytes(&fields);
    buf_deinit(&fields);
}

void top_deinit(top_t *self)
{
    while (self->interval_count) {
        drop_oldest(self);
    }
    bytes_unref(&self->own);
    clear_cache(&self->of_one);
    clear_cache(&self->of_several);
    end_scan(self);
}
