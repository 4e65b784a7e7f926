#include "actors/support/maintenance/top_tables.h"

#include <stdlib.h>

#include "base/containers/table.h"
#include "base/text/host_port.h"
#include "base/text/utf8.h"
#include "base/xalloc.h"
#include "messages/actor/msg.h"
#include "messages/field_numbers.h"

typedef enum { TOP_USERS, TOP_HOSTS, TOP_CLIENTS, TOP_PREFIXES, TOP_KEYS, TOP_TABLES } top_group_t;

enum {
    PREFIX_DEPTH_MAX = 8,
    /* A deeper prefix gets its own entry if it has at least one part in so many of some measure. */
    HEAVY_PREFIX_PARTS = 20,
    /* If the load is spread over many keys, a few are sampled several times by chance. A key needs this many samples,
     * or an exact one, to be called hot. */
    HOT_KEY_SAMPLES = 5
};

/* The tables whose entries can be named as the main cause or target of an entry in another table. */
static const struct {
    top_group_t group;
    uint32_t entry_field, cause_field;
} relations[] = {{TOP_USERS, PB_NATIVE_TOP_ENTRY_USER, PB_NATIVE_TOP_CAUSE_USER},
                 {TOP_CLIENTS, PB_NATIVE_TOP_ENTRY_CLIENT, PB_NATIVE_TOP_CAUSE_CLIENT},
                 {TOP_PREFIXES, PB_NATIVE_TOP_ENTRY_PREFIX, PB_NATIVE_TOP_CAUSE_PREFIX}};
enum { RELATIONS = sizeof relations / sizeof *relations };

typedef struct top_row top_row_t;
typedef struct {
    const top_row_t *row;
    uint64_t votes;
} top_candidate_t;

struct top_row {
    slice_t name;
    uint64_t load[LOAD_MEASURES];
    uint32_t samples[LOAD_MEASURES];
    size_t rank; /* its best position by any measure, from 1; 0 = not listed */
    top_candidate_t (*candidates)[RELATIONS]; /* for each measure; only listed rows have them */
};

typedef struct {
    load_sample_t sample;
    size_t prefix_len;
    top_row_t *rows[TOP_TABLES]; /* NULL = the sample is not in that table */
} top_sample_t;

/* What exists only while the tables are built. */
typedef struct {
    top_sample_t *samples;
    size_t count, capacity;
    const uint64_t *total;
    table_t tables[TOP_TABLES];
} top_builder_t;

/* An encoded entry, which ends where the next one starts. */
typedef struct {
    size_t rank, end;
} top_entry_t;

struct top_tables {
    uint64_t total[LOAD_MEASURES], resolution[LOAD_MEASURES];
    uint64_t (*report_totals)[LOAD_MEASURES];
    buf_t encoded;
    top_entry_t entries[TOP_TABLES * LOAD_MEASURES * TOP_LIMIT_MAX];
    size_t entry_count;
};

/* ---- grouping ---- */

static top_row_t *add_to_row(table_t *table, slice_t name, const load_sample_t *sample)
{
    uint64_t hash = hash_slice(name);
    size_t cursor = 0;
    top_row_t *row = NULL;
    while ((row = table_next(table, hash, &cursor)) && !slice_equal(row->name, name)) {
    }
    if (!row) {
        row = xcalloc(1, sizeof *row);
        row->name = name;
        table_add(table, hash, row);
    }
    row->load[sample->measure] += sample->amount;
    row->samples[sample->measure] += sample->is_exact ? HOT_KEY_SAMPLES : 1;
    return row;
}

static void free_rows(table_t *table)
{
    size_t cursor = 0;
    top_row_t *row = NULL;
    while ((row = table_each(table, &cursor))) {
        free(row->candidates);
        free(row);
    }
    table_deinit(table);
}

/* Removes the port or the connection's number, and the brackets of an IPv6 address. */
static slice_t host_of(slice_t client)
{
    return host_port_parse(slice_take_until(&client, '#')).host;
}

/* Returns the length of the next longer prefix, or `len` if there is none. Prefixes end in '/' or ':'. A key without
 * these is cut before its first digit, so that "job1" and "job2" share a prefix. */
static size_t next_prefix_len(const load_source_t *source, size_t len)
{
    slice_t key = source->key;
    for (size_t i = len ? len : 1; i < key.len; i++) {
        if (key.data[i] == '/' || key.data[i] == ':') {
            return i + 1;
        }
    }
    if (source->scope == LOAD_KEY_PREFIX) {
        return key.len;
    }
    if (len > 0) {
        return len;
    }
    while (len < key.len && (len == 0 || key.data[len] < '0' || key.data[len] > '9')) {
        len++;
    }
    return len;
}

static bool is_heavy(const top_builder_t *self, const top_row_t *row)
{
    bool is_heavy = false;
    for (size_t m = 0; m < LOAD_MEASURES; m++) {
        is_heavy |= row->load[m] > 0 && row->load[m] >= self->total[m] / HEAVY_PREFIX_PARTS;
    }
    return is_heavy;
}

/* No fixed depth suits both /registry/pods/<namespace>/<name> and /jobs/<id>/state. So each sample starts at its first
 * path segment, and moves one segment down as long as that prefix is heavy. */
static void choose_prefixes(top_builder_t *self)
{
    for (size_t depth = 0; depth < PREFIX_DEPTH_MAX; depth++) {
        table_t deeper = {0};
        for (top_sample_t *s = self->samples; s < self->samples + self->count; s++) {
            const load_source_t *source = &s->sample.source;
            bool descends = depth == 0 ? source->scope != LOAD_NO_KEY : s->rows[TOP_PREFIXES] != 0;
            size_t len = descends ? next_prefix_len(source, s->prefix_len) : 0;
            s->rows[TOP_PREFIXES] =
                len > s->prefix_len ? add_to_row(&deeper, slice(source->key.data, len), &s->sample)
                                    : NULL;
        }
        for (top_sample_t *s = self->samples; s < self->samples + self->count; s++) {
            const top_row_t *row = s->rows[TOP_PREFIXES];
            if (row && (depth == 0 || is_heavy(self, row))) {
                s->prefix_len = row->name.len;
            } else {
                s->rows[TOP_PREFIXES] = NULL;
            }
        }
        free_rows(&deeper);
    }
}

static void group_sample(top_builder_t *self, top_sample_t *s)
{
    const load_source_t *source = &s->sample.source;
    const slice_t names[TOP_TABLES] = {[TOP_USERS] = source->user,
                                       [TOP_HOSTS] = host_of(source->client),
                                       [TOP_CLIENTS] = source->client,
                                       [TOP_PREFIXES] = slice(source->key.data, s->prefix_len),
                                       [TOP_KEYS] = source->key};
    for (top_group_t group = 0; group < TOP_TABLES; group++) {
        bool is_in = group == TOP_PREFIXES ? source->scope != LOAD_NO_KEY
                     : group == TOP_KEYS   ? source->scope == LOAD_ONE_KEY
                                           : names[group].len > 0;
        s->rows[group] = is_in ? add_to_row(&self->tables[group], names[group], &s->sample) : NULL;
    }
}

/* ---- ranking ---- */

static bool precedes(const top_row_t *a, const top_row_t *b, load_measure_t measure)
{
    return a->load[measure] != b->load[measure] ? a->load[measure] > b->load[measure]
                                                : slice_compare(a->name, b->name) < 0;
}

/* Inserts a row into a sorted list of at most `capacity` rows. Returns the new length. */
static size_t insert_row(top_row_t **rows, size_t count, size_t capacity, top_row_t *row,
                         load_measure_t measure)
{
    size_t at = count;
    for (; at > 0 && precedes(row, rows[at - 1], measure); at--) {
        if (at < capacity) {
            rows[at] = rows[at - 1];
        }
    }
    if (at < capacity) {
        rows[at] = row;
    }
    return count + (count < capacity);
}

static void rank_rows(const top_builder_t *self, top_group_t group, load_measure_t measure)
{
    top_row_t *best[TOP_LIMIT_MAX];
    size_t count = 0;
    size_t cursor = 0;
    top_row_t *row = NULL;
    while ((row = table_each(&self->tables[group], &cursor))) {
        if (row->samples[measure] >= (group == TOP_KEYS ? HOT_KEY_SAMPLES : 1)) {
            count = insert_row(best, count, TOP_LIMIT_MAX, row, measure);
        }
    }
    for (size_t i = 0; i < count; i++) {
        if (!best[i]->rank) {
            best[i]->candidates = xcalloc(LOAD_MEASURES, sizeof *best[i]->candidates);
        }
        best[i]->rank = best[i]->rank && best[i]->rank <= i ? best[i]->rank : i + 1;
    }
}

/* ---- the causes of an entry's load ---- */

/* Boyer and Moore's majority vote, with weights. Afterwards each candidate is the majority, if there is one. */
static void vote(top_row_t *row, const top_sample_t *s)
{
    top_candidate_t *candidates = row->candidates[s->sample.measure];
    for (size_t r = 0; r < RELATIONS; r++) {
        const top_row_t *choice = s->rows[relations[r].group];
        uint64_t amount = s->sample.amount;
        if (candidates[r].row == choice) {
            candidates[r].votes += amount;
        } else if (candidates[r].votes >= amount) {
            candidates[r].votes -= amount;
        } else {
            candidates[r].row = choice;
            candidates[r].votes = amount - candidates[r].votes;
        }
    }
}

static void reset_votes(top_row_t *row, const top_sample_t *s)
{
    top_candidate_t *candidates = row->candidates[s->sample.measure];
    for (size_t r = 0; r < RELATIONS; r++) {
        candidates[r].votes = 0;
    }
}

static void recount_votes(top_row_t *row, const top_sample_t *s)
{
    top_candidate_t *candidates = row->candidates[s->sample.measure];
    for (size_t r = 0; r < RELATIONS; r++) {
        bool is_for = candidates[r].row == s->rows[relations[r].group];
        candidates[r].votes += is_for ? s->sample.amount : 0;
    }
}

/* Visits the samples of each listed row. */
static void visit_samples(const top_builder_t *self,
                          void (*visit)(top_row_t *row, const top_sample_t *s))
{
    for (const top_sample_t *s = self->samples; s < self->samples + self->count; s++) {
        for (top_group_t group = 0; group < TOP_TABLES; group++) {
            top_row_t *row = s->rows[group];
            if (row && row->rank) {
                visit(row, s);
            }
        }
    }
}

typedef struct {
    const top_row_t *rows[RELATIONS]; /* NULL = nothing has a majority */
} top_cause_t;

static top_cause_t cause_of(top_group_t group, const top_row_t *row, load_measure_t measure)
{
    top_cause_t cause = {0};
    for (size_t r = 0; r < RELATIONS; r++) {
        top_group_t other = relations[r].group;
        bool is_obvious = other == group || (other == TOP_PREFIXES && group == TOP_KEYS);
        const top_candidate_t *candidate = &row->candidates[measure][r];
        if (!is_obvious && candidate->votes > row->load[measure] / 2) {
            cause.rows[r] = candidate->row;
        }
    }
    return cause;
}

static double share(const top_tables_t *self, const top_row_t *row, load_measure_t measure)
{
    return row->load[measure] ? (double)row->load[measure] / (double)self->total[measure] : 0;
}

static load_measure_t main_measure(const top_tables_t *self, const top_row_t *row)
{
    load_measure_t best = LOAD_TIME_US;
    for (load_measure_t m = 0; m < LOAD_MEASURES && row->load[LOAD_TIME_US] == 0; m++) {
        best = share(self, row, m) > share(self, row, best) ? m : best;
    }
    return best;
}

/* ---- encoding ---- */

static void append_load_fields(const uint64_t load[LOAD_MEASURES], buf_t *out)
{
    _Static_assert(PB_NATIVE_LOAD_REQUESTS == LOAD_REQUESTS + 1 &&
                       PB_NATIVE_LOAD_READ_BYTES == LOAD_READ_BYTES + 1 &&
                       PB_NATIVE_LOAD_WRITTEN_BYTES == LOAD_WRITTEN_BYTES + 1 &&
                       PB_NATIVE_LOAD_TIME_US == LOAD_TIME_US + 1 &&
                       PB_NATIVE_LOAD_WATCH_EVENTS == LOAD_WATCH_EVENTS + 1,
                   "measures are in the order of quoral.Load");
    for (uint32_t m = 0; m < LOAD_MEASURES; m++) {
        buf_field_u64(out, m + 1, load[m]);
    }
}

static void append_load(uint32_t field, const uint64_t load[LOAD_MEASURES], buf_t *out)
{
    buf_t fields = {0};
    append_load_fields(load, &fields);
    buf_field_bytes(out, field, buf_slice(&fields));
    buf_deinit(&fields);
}

/* Users and addresses also appear in string fields, so they end before the first invalid or cut character. */
static slice_t shown_name(top_group_t group, slice_t name)
{
    if (group == TOP_PREFIXES || group == TOP_KEYS) {
        return slice(name.data, name.len < LOAD_KEY_BYTES ? name.len : LOAD_KEY_BYTES);
    }
    size_t len = 0;
    size_t next = 0;
    while ((next = utf8_length(slice_skip(name, len))) && len + next <= LOAD_NAME_BYTES &&
           name.data[len] != '\0') {
        len += next;
    }
    return slice(name.data, len);
}

static void append_causes(const top_tables_t *self, top_group_t group, const top_row_t *row,
                          buf_t *out)
{
    static const char *const measure_names[LOAD_MEASURES] = {
        "requests", "read_bytes", "written_bytes", "time_us", "watch_events"};
    const top_cause_t main_cause = cause_of(group, row, main_measure(self, row));
    for (size_t r = 0; r < RELATIONS; r++) {
        if (main_cause.rows[r]) {
            buf_field_bytes(out, relations[r].entry_field,
                            shown_name(relations[r].group, main_cause.rows[r]->name));
        }
    }
    for (load_measure_t m = 0; m < LOAD_MEASURES; m++) {
        const top_cause_t cause = cause_of(group, row, m);
        if (row->load[m] == 0 || memcmp(&cause, &main_cause, sizeof cause) == 0) {
            continue;
        }
        buf_t fields = {0};
        buf_field_bytes(&fields, PB_NATIVE_TOP_CAUSE_MEASURE, slice_str(measure_names[m]));
        for (size_t r = 0; r < RELATIONS; r++) {
            if (cause.rows[r]) {
                buf_field_bytes(&fields, relations[r].cause_field,
                                shown_name(relations[r].group, cause.rows[r]->name));
            }
        }
        buf_field_bytes(out, PB_NATIVE_TOP_ENTRY_CAUSES, buf_slice(&fields));
        buf_deinit(&fields);
    }
}

static void append_row(top_tables_t *self, top_group_t group, const top_row_t *row)
{
    static const uint32_t table_fields[TOP_TABLES] = {
        PB_NATIVE_TOP_RESPONSE_USERS, PB_NATIVE_TOP_RESPONSE_HOSTS, PB_NATIVE_TOP_RESPONSE_CLIENTS,
        PB_NATIVE_TOP_RESPONSE_PREFIXES, PB_NATIVE_TOP_RESPONSE_KEYS};
    buf_t fields = {0};
    slice_t name = shown_name(group, row->name);
    buf_field_bytes(&fields, PB_NATIVE_TOP_ENTRY_NAME, name);
    buf_field_u64(&fields, PB_NATIVE_TOP_ENTRY_IS_TRUNCATED, name.len < row->name.len);
    append_load(PB_NATIVE_TOP_ENTRY_LOAD, row->load, &fields);
    append_causes(self, group, row, &fields);
    buf_field_bytes(&self->encoded, table_fields[group], buf_slice(&fields));
    buf_deinit(&fields);
}

static void encode_table(top_tables_t *self, const table_t *table, top_group_t group)
{
    enum { LISTED_MAX = LOAD_MEASURES * TOP_LIMIT_MAX };
    top_row_t *listed[LISTED_MAX];
    size_t count = 0;
    size_t cursor = 0;
    top_row_t *row = NULL;
    while ((row = table_each(table, &cursor))) {
        count = row->rank ? insert_row(listed, count, LISTED_MAX, row, LOAD_TIME_US) : count;
    }
    for (size_t i = 0; i < count; i++) {
        append_row(self, group, listed[i]);
        self->entries[self->entry_count++] =
            (top_entry_t){.rank = listed[i]->rank, .end = self->encoded.len};
    }
}

/* ---- the tables ---- */

static void read_report(top_tables_t *self, top_builder_t *builder, size_t number, slice_t report)
{
    load_sample_t sample;
    for (size_t i = 0; i < TOP_REPORT_SAMPLES_MAX && load_report_next(&report, &sample); i++) {
        builder->samples = xgrow(builder->samples, &builder->capacity, builder->count + 1,
                                 sizeof *builder->samples);
        builder->samples[builder->count++] = (top_sample_t){.sample = sample};
        self->total[sample.measure] += sample.amount;
        self->report_totals[number][sample.measure] += sample.amount;
        if (!sample.is_exact && sample.amount > self->resolution[sample.measure]) {
            self->resolution[sample.measure] = sample.amount;
        }
    }
}

static void build(top_tables_t *self, top_builder_t *builder)
{
    choose_prefixes(builder);
    for (size_t i = 0; i < builder->count; i++) {
        group_sample(builder, &builder->samples[i]);
    }
    for (top_group_t group = 0; group < TOP_TABLES; group++) {
        for (load_measure_t measure = 0; measure < LOAD_MEASURES; measure++) {
            rank_rows(builder, group, measure);
        }
    }
    visit_samples(builder, vote);
    visit_samples(builder, reset_votes);
    visit_samples(builder, recount_votes);
    for (top_group_t group = 0; group < TOP_TABLES; group++) {
        encode_table(self, &builder->tables[group], group);
    }
    for (top_group_t group = 0; group < TOP_TABLES; group++) {
        free_rows(&builder->tables[group]);
    }
}

top_tables_t *top_tables_new(const slice_t *reports, size_t count)
{
    top_tables_t *self = xcalloc(1, sizeof *self);
    self->report_totals = xcalloc(count + 1, sizeof *self->report_totals);
    top_builder_t builder = {.total = self->total};
    for (size_t i = 0; i < count; i++) {
        read_report(self, &builder, i, reports[i]);
    }
    if (builder.count) {
        build(self, &builder);
    }
    free(builder.samples);
    return self;
}

void top_tables_destroy(top_tables_t **self_p)
{
    top_tables_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        free(self->report_totals);
        buf_deinit(&self->encoded);
        free(self);
    }
}

bytes_t *top_tables_report_total(const top_tables_t *self, size_t report)
{
    buf_t fields = {0};
    append_load_fields(self->report_totals[report], &fields);
    bytes_t *total = buf_bytes(&fields);
    buf_deinit(&fields);
    return total;
}

void top_tables_append_total(const top_tables_t *self, buf_t *out)
{
    append_load(PB_NATIVE_TOP_RESPONSE_TOTAL, self->total, out);
}

void top_tables_append_resolution(const top_tables_t *self, buf_t *out)
{
    append_load(PB_NATIVE_TOP_RESPONSE_RESOLUTION, self->resolution, out);
}

void top_tables_append(const top_tables_t *self, size_t limit, buf_t *out)
{
    size_t start = 0;
    for (size_t i = 0; i < self->entry_count; i++) {
        if (self->entries[i].rank <= limit) {
            buf_append(out, self->encoded.data + start, self->entries[i].end - start);
        }
        start = self->entries[i].end;
    }
}
