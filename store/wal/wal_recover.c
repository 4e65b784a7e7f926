#include "store/wal/wal_recover.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/limits.h"

void wal_recovered_deinit(wal_recovered_t *self)
{
    entries_deinit(&self->entries);
    bytes_unref(&self->base_configuration);
    bytes_unref(&self->evicted.configuration);
    bytes_unref(&self->last_batch_bytes);
    wal_extents_deinit(&self->extents);
    free(self->segments);
    *self = (wal_recovered_t){0};
}

uint64_t wal_recovered_last_index(const wal_recovered_t *self)
{
    return self->evicted.index + self->entries.count;
}

uint64_t wal_recovered_last_term(const wal_recovered_t *self)
{
    size_t count = self->entries.count;
    return count ? self->entries.items[count - 1].term : self->evicted.term;
}

static const bytes_t *configuration_at(const wal_recovered_t *self, uint64_t index,
                                       uint64_t *index_p)
{
    for (size_t i = self->entries.count; i > 0; i--) {
        const entry_t *entry = &self->entries.items[i - 1];
        if (entry->type == ENTRY_CONFIGURATION && entry->index <= index) {
            *index_p = entry->index;
            return entry->payload;
        }
    }
    *index_p = self->evicted.configuration_index;
    return self->evicted.configuration;
}

const bytes_t *wal_recovered_configuration(const wal_recovered_t *self, uint64_t *index_p)
{
    return configuration_at(self, UINT64_MAX, index_p);
}

const bytes_t *wal_recovered_committed_configuration(const wal_recovered_t *self)
{
    uint64_t index;
    return configuration_at(self, self->commit, &index);
}

static int refuse(wal_fault_t *fault, uint64_t offset, const char *reason)
{
    *fault = (wal_fault_t){.offset = offset, .reason = reason};
    return WAL_CORRUPT;
}

static bool contradicts_itself(const wal_header_t *header)
{
    return header->commit > header->base_index || header->base_term > header->term ||
           header->configuration_index > header->base_index ||
           (header->base_index == 0) != (header->base_term == 0);
}

/* The base has changed, and every entry after it is in memory. */
static void reset_evicted(wal_recovered_t *self)
{
    self->evicted.index = self->base_index;
    self->evicted.term = self->base_term;
    self->evicted.configuration_index = self->base_configuration_index;
    bytes_unref(&self->evicted.configuration);
    self->evicted.configuration = bytes_ref(self->base_configuration);
}

/* What the segment says of the time before it is all there is. */
static void begin_log(wal_recovered_t *self, const wal_header_t *header)
{
    self->identity = header->identity;
    self->term = header->term;
    self->vote = header->vote;
    self->commit = header->commit;
    self->lsn = header->lsn;
    self->base_index = header->base_index;
    self->base_term = header->base_term;
    self->base_configuration_index = header->configuration_index;
    bytes_unref(&self->base_configuration);
    if (header->configuration.len) {
        self->base_configuration = bytes_new(header->configuration.data, header->configuration.len);
    }
    reset_evicted(self);
    self->is_partial = false;
}

static bool same_log(const wal_recovered_t *self, const wal_header_t *header)
{
    uint64_t configuration_index;
    const bytes_t *configuration = wal_recovered_configuration(self, &configuration_index);
    return header->base_index == wal_recovered_last_index(self) &&
           header->base_term == wal_recovered_last_term(self) &&
           header->configuration_index == configuration_index &&
           slice_equal(header->configuration, bytes_slice(configuration));
}

/* A later segment must say what those before it say. */
static int continue_log(wal_recovered_t *self, const wal_header_t *header, wal_fault_t *fault)
{
    if (header->identity.cluster_id != self->identity.cluster_id ||
        header->identity.member_id != self->identity.member_id) {
        return refuse(fault, 0, "the segment belongs to another member or cluster");
    }
    if (header->previous_end != self->position || header->previous_crc != self->chain) {
        return refuse(fault, 0, "the segment does not continue from the previous one");
    }
    if (header->term != self->term || header->vote != self->vote || header->commit < self->commit ||
        header->lsn != self->lsn || (!self->is_partial && !same_log(self, header))) {
        return refuse(fault, 0, "the segment header contradicts the previous segment");
    }
    if (self->is_partial) {
        begin_log(self, header);
    }
    self->commit = header->commit;
    return 0;
}

static void add_segment(wal_recovered_t *self, const wal_header_t *header)
{
    size_t size = (self->segment_count + 1) * sizeof *self->segments;
    self->segments = xrealloc(self->segments, size);
    self->segments[self->segment_count++] = (wal_segment_t){
        .sequence = header->sequence,
        .base_index = header->base_index,
        .lowest = UINT64_MAX,
    };
}

static void cut_entries(wal_recovered_t *self, uint64_t first)
{
    entries_t *entries = &self->entries;
    while (entries->count > 0 && entries->items[entries->count - 1].index >= first) {
        entry_t *last = &entries->items[--entries->count];
        entries->bytes -= bytes_len(last->payload);
        bytes_unref(&last->payload);
    }
}

static void forget_entries(wal_recovered_t *self)
{
    cut_entries(self, 0);
    wal_extents_deinit(&self->extents);
}

static void add_entry(wal_recovered_t *self, const wal_record_t *record)
{
    entry_t entry = wal_record_to_entry(record);
    entries_append(&self->entries, &entry);
    bytes_unref(&entry.payload);
    wal_extents_add(&self->extents, &self->batch, entry.index);
}

static void note_index(wal_recovered_t *self, uint64_t index)
{
    wal_segment_t *segment = &self->segments[self->segment_count - 1];
    if (index < segment->lowest) {
        segment->lowest = index;
    }
}

/* self->commit is that of earlier batches and of snapshots. */
static const char *take_entry(wal_recovered_t *self, const wal_record_t *record)
{
    if (record->index <= self->commit) {
        return "an entry replaces a committed one";
    }
    if (record->term == 0 || record->term > self->term) {
        return "an entry's term is zero or higher than the member's term";
    }
    if (record->entry_type == ENTRY_CONFIGURATION && record->payload.len == 0) {
        return "a configuration entry is empty";
    }
    note_index(self, record->index);
    if (record->index <= self->base_index) {
        /* What it follows was deleted, together with everything up to a later segment's base; a
         * crash kept the files in between. See count_purgeable in the WAL writer. */
        self->is_partial = true;
        forget_entries(self);
    }
    if (self->is_partial) {
        self->batch.ordinal++;
        return NULL;
    }
    if (record->index > wal_recovered_last_index(self) + 1) {
        return "an entry's index leaves a gap";
    }
    cut_entries(self, record->index);
    if (record->term < wal_recovered_last_term(self)) {
        return "an entry's term is lower than that of the previous entry";
    }
    add_entry(self, record);
    return NULL;
}

static void drop_until(wal_recovered_t *self, uint64_t index)
{
    entries_t *entries = &self->entries;
    size_t count = (size_t)(index - self->evicted.index);
    for (size_t i = 0; i < count; i++) {
        entries->bytes -= bytes_len(entries->items[i].payload);
        bytes_unref(&entries->items[i].payload);
    }
    entries->count -= count;
    memmove(entries->items, entries->items + count, entries->count * sizeof *entries->items);
}

/* Evicts down to half of the limit, so that the remaining entries are not moved after every batch. */
static void evict(wal_recovered_t *self)
{
    size_t used = self->entries.bytes + self->entries.count * LIMIT_ENTRY_OVERHEAD_BYTES;
    if (self->memory_bytes_max == 0 || used <= self->memory_bytes_max) {
        return;
    }
    wal_evicted_t *evicted = &self->evicted;
    size_t count = 0;
    while (used > self->memory_bytes_max / 2 && self->entries.items[count].index <= self->commit) {
        const entry_t *entry = &self->entries.items[count++];
        used -= bytes_len(entry->payload) + LIMIT_ENTRY_OVERHEAD_BYTES;
        evicted->term = entry->term;
        evicted->latest_ms =
            entry->time_ms > evicted->latest_ms ? entry->time_ms : evicted->latest_ms;
        if (entry->type == ENTRY_CONFIGURATION) {
            bytes_unref(&evicted->configuration);
            evicted->configuration = bytes_ref(entry->payload);
            evicted->configuration_index = entry->index;
        }
    }
    if (count > 0) {
        drop_until(self, evicted->index + count);
        evicted->index += count;
    }
}

static void adopt_configuration(wal_recovered_t *self, const wal_record_t *record)
{
    self->base_configuration_index = record->index;
    bytes_unref(&self->base_configuration);
    self->base_configuration = bytes_new(record->payload.data, record->payload.len);
    reset_evicted(self);
}

/* What the log held up to the snapshot's end is gone; what stands behind it is the caller's business. */
static void begin_after(wal_recovered_t *self, const wal_record_t *record)
{
    self->base_index = record->index;
    self->base_term = record->term;
    adopt_configuration(self, record);
}

static bool holds(const wal_recovered_t *self, uint64_t index, uint64_t term)
{
    return index > self->evicted.index && index <= wal_recovered_last_index(self) &&
           self->entries.items[index - self->evicted.index - 1].term == term;
}

static const char *take_snapshot(wal_recovered_t *self, const wal_record_t *record)
{
    if (record->index <= self->commit) {
        return "a snapshot replaces committed entries";
    }
    if (record->term == 0 || record->term > self->term) {
        return "a snapshot's term is zero or higher than the member's term";
    }
    if (record->generation <= self->generation) {
        return "the store's generation does not increase";
    }
    /* Below the base, or while the log can't be told: older segments are deleted, and this record would
     * have gone as well but for a crash. Then there is nothing to compare it with. */
    bool is_known = !self->is_partial && record->index > self->base_index;
    if (is_known && holds(self, record->index, record->term) != record->keeps_suffix) {
        return "a snapshot keeps entries that do not follow it, or drops those that do";
    }
    note_index(self, record->index);
    self->generation = record->generation;
    self->commit = record->index;
    if (!record->keeps_suffix) {
        forget_entries(self);
        self->is_partial = false;
        begin_after(self, record);
    } else if (is_known) {
        drop_until(self, record->index);
        begin_after(self, record);
    } else if (self->base_configuration_index <= record->index) {
        adopt_configuration(self, record);
    }
    return NULL;
}

static const char *take_hardstate(wal_recovered_t *self, const wal_record_t *record)
{
    if (record->term < self->term) {
        return "the member's term decreases";
    }
    if (record->term == self->term && self->vote != 0 && record->vote != self->vote) {
        return "the member's vote changes within a term";
    }
    self->term = record->term;
    self->vote = record->vote;
    return NULL;
}

static const char *take_record(wal_recovered_t *self, const wal_record_t *record)
{
    switch (record->type) {
    case WAL_RECORD_ENTRY: return take_entry(self, record);
    case WAL_RECORD_SNAPSHOT: return take_snapshot(self, record);
    default: return take_hardstate(self, record);
    }
}

static const char *take_batch(wal_recovered_t *self, const wal_batch_t *batch, slice_t records)
{
    wal_record_t record;
    const char *reason = NULL;
    uint32_t count = 0;
    int rc;
    while ((rc = wal_record_next(&records, &record, &reason)) == 0) {
        reason = take_record(self, &record);
        if (reason) {
            return reason;
        }
        count++;
    }
    if (rc != WAL_END) {
        return reason;
    }
    if (count != batch->records) {
        return "the number of records in the batch does not match its header";
    }
    if (batch->lsn < self->lsn) {
        return "the log sequence number decreases";
    }
    if (!self->is_partial && batch->commit > wal_recovered_last_index(self)) {
        return "the commit index is beyond the end of the log";
    }
    self->lsn = batch->lsn;
    if (batch->commit > self->commit) {
        self->commit = batch->commit;
    }
    evict(self);
    return NULL;
}

static int take_batches(wal_recovered_t *self, slice_t file, bool is_newest, wal_fault_t *fault)
{
    while (self->position + self->zero_tail_bytes < file.len) {
        wal_batch_t batch;
        slice_t records;
        const char *reason = NULL;
        self->batch = (wal_extent_t){.sequence = self->segments[self->segment_count - 1].sequence,
                                     .offset = (uint32_t)self->position,
                                     .chain = self->chain};
        int rc = wal_batch_decode(file, self->position, self->seed, &self->chain, &batch, &records,
                                  &reason);
        if (rc == WAL_END) {
            return 0;
        }
        if (rc == WAL_TORN) {
            self->is_torn = true;
            return is_newest ? 0
                             : refuse(fault, self->position,
                                      "a batch is damaged, and later segments exist");
        }
        if (rc == 0) {
            self->batch.len = (uint32_t)wal_batch_size(batch.records_len);
            reason = take_batch(self, &batch, records);
        }
        if (reason) {
            return refuse(fault, self->position, reason);
        }
        self->last_batch = self->position;
        self->position += wal_batch_size(batch.records_len);
    }
    return 0;
}

static int finish(wal_recovered_t *self, wal_fault_t *fault)
{
    if (self->is_partial) {
        return refuse(fault, self->position, "the log replaces entries that are missing");
    }
    /* Older segments are deleted only when all their entries are applied, so the base is committed,
     * even if no batch has come to say so. */
    if (self->commit < self->base_index) {
        self->commit = self->base_index;
    }
    return 0;
}

int wal_recover_segment(wal_recovered_t *self, slice_t file, uint64_t sequence, bool is_newest,
                        wal_fault_t *fault)
{
    wal_header_t header;
    uint32_t seed;
    size_t size;
    const char *reason = NULL;
    if (wal_header_decode(file, &header, &seed, &size, &reason) != 0) {
        return refuse(fault, 0, reason);
    }
    if (header.sequence != sequence) {
        return refuse(fault, 0, "the segment's sequence number does not match its file name");
    }
    if (file.len < header.segment_bytes) {
        return refuse(fault, file.len, "the file is shorter than when it was created");
    }
    if (contradicts_itself(&header)) {
        return refuse(fault, 0, "the segment header contradicts itself");
    }
    if (self->segment_count == 0) {
        begin_log(self, &header);
    } else if (continue_log(self, &header, fault) != 0) {
        return WAL_CORRUPT;
    }
    add_segment(self, &header);
    self->segment_bytes = header.segment_bytes;
    self->seed = seed;
    self->chain = seed;
    self->last_batch = size;
    self->position = size;
    if (take_batches(self, file, is_newest, fault) != 0) {
        return WAL_CORRUPT;
    }
    return is_newest ? finish(self, fault) : 0;
}
