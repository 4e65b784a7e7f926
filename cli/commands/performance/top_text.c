#include "cli/commands/performance/top_text.h"

#include <stdio.h>

#include "base/min_max.h"
#include "cli/print/screen_text.h"
#include "cli/screen.h"

/* The text columns of a row: its name, and who or what caused most of its load. */
typedef enum { TEXT_NAME, TEXT_PREFIX, TEXT_USER, TEXT_CLIENT, TEXT_COUNT } top_column_t;

enum {
    GAP = 2,
    SHARE_WIDTH = 6,     /* including the space before it */
    NAME_WIDTH_MIN = 16, /* measures are dropped before names get less than this */
    NAME_WIDTH_FAIR =
        21, /* an IPv4 address and port; longer names leave space for a further column */
    CAUSE_WIDTH_MIN = 8,
    CAUSE_WIDTH_FAIR = 24,
    CELL_BYTES = 32,
    ROUGH_SAMPLES = 10, /* a figure from fewer samples has a standard error above 30 % */
};

static const char *const section_titles[TOP_OF_COUNT] = {"USER",   "HOST", "CONNECTION",
                                                         "PREFIX", "KEY",  "LARGEST PREFIX"};
static const char *const cause_titles[TEXT_COUNT] = {
    [TEXT_PREFIX] = "PREFIX", [TEXT_USER] = "USER", [TEXT_CLIENT] = "CONNECTION"};
static const struct {
    const char *title;
    int width; /* including the space before it */
} measures[TOP_BY_COUNT] = {
    {"TIME/S", 7}, {"REQ/S", 6}, {"READ/S", 7}, {"WRITE/S", 8}, {"EVENTS/S", 9}};

typedef struct {
    const Quoral__TopResponse *top;
    const top_layout_t *layout;
    buf_t *out;
    buf_t line, cell;
    size_t columns, lines_left;
    size_t row_counts[TOP_OF_COUNT];
    bool has_measure[TOP_BY_COUNT];
    size_t client_width, key_width; /* of the names in the first column */
    size_t numbers_width;
} top_page_t;

static size_t remainder_of(size_t whole, size_t part)
{
    return whole - smaller(whole, part);
}

/* ---- lines ---- */

static void end_line(top_page_t *self, bool is_title)
{
    locale_t locale = self->layout->locale;
    slice_t text = screen_clip(buf_slice(&self->line), self->columns, locale);
    while (text.len > 0 && text.data[text.len - 1] == ' ') {
        text.len--;
    }
    if (self->lines_left > 0) {
        self->lines_left--;
        if (is_title && self->layout->lines) {
            buf_text(self->out, SCREEN_REVERSE);
            screen_fit(self->out, text, self->columns, locale);
            buf_text(self->out, SCREEN_PLAIN);
        } else {
            buf_append(self->out, text.data, text.len);
        }
        buf_byte(self->out, '\n');
    }
    buf_clear(&self->line);
}

static void add_message(top_page_t *self, slice_t text)
{
    screen_escape(&self->line, text, "", self->layout->locale);
}

/* ---- text cells ---- */

/* Returns the escaped text, which is valid until the next call. It has no spaces, so that scripts can split lines. */
static slice_t escaped(top_page_t *self, slice_t name, bool is_key)
{
    buf_clear(&self->cell);
    if (is_key && self->layout->is_hex) {
        for (size_t i = 0; i < name.len; i++) {
            buf_printf(&self->cell, "\\x%02x", name.data[i]);
        }
    } else {
        screen_escape(&self->cell, name, " \\", self->layout->locale);
    }
    return buf_slice(&self->cell);
}

/* Returns an empty text if the row has nothing in this column. */
static slice_t text_cell(top_page_t *self, top_section_t section, size_t index, top_column_t column)
{
    static const char no_name[] = "(none)";
    if (section == TOP_OF_SIZES) {
        ProtobufCBinaryData prefix = self->top->largest_prefixes[index]->prefix;
        return prefix.len ? escaped(self, slice(prefix.data, prefix.len), true)
                          : slice_str(no_name);
    }
    const Quoral__TopEntry *row = top_rows(self->top, section)[index];
    Quoral__TopCause cause = top_cause(row, self->layout->sort);
    switch (column) {
    case TEXT_PREFIX: return escaped(self, slice(cause.prefix.data, cause.prefix.len), true);
    case TEXT_USER: return escaped(self, slice_str(cause.user), false);
    case TEXT_CLIENT: return escaped(self, slice_str(cause.client), false);
    default: break;
    }
    escaped(self, slice(row->name.data, row->name.len), section >= TOP_OF_PREFIXES);
    if (row->name.len == 0) { /* the empty prefix stands for ranges over all keys */
        return slice_str(section == TOP_OF_PREFIXES ? "(all)" : no_name);
    }
    buf_text(&self->cell, row->is_truncated ? "..." : "");
    return buf_slice(&self->cell);
}

static size_t widest_cell(top_page_t *self, top_section_t section, top_column_t column)
{
    size_t width = 0;
    for (size_t i = 0; i < self->row_counts[section]; i++) {
        slice_t text = text_cell(self, section, i, column);
        width = larger(width, screen_width(text, self->layout->locale));
    }
    return width;
}

static void add_text(top_page_t *self, slice_t text, size_t width)
{
    screen_fit(&self->line, text.len ? text : slice_str("-"), width, self->layout->locale);
}

/* ---- numbers ---- */

/* Writes at most three digits and a unit. Each unit is 1,000 times the previous one. */
static void format_scaled(char cell[CELL_BYTES], double value, const char *const *units,
                          bool has_fractions)
{
    for (; value >= 999.5 && units[1]; units++) {
        value /= 1000;
        has_fractions = true;
    }
    (void)snprintf(cell, CELL_BYTES, "%.*f%s", has_fractions && value < 9.95, value, units[0]);
}

static const char *const byte_units[] = {"B", "kB", "MB", "GB", "TB", NULL};

static void format_rate(char cell[CELL_BYTES], top_sort_t measure, uint64_t amount,
                        uint32_t window_ms)
{
    static const char *const time_units[] = {"us", "ms", "s", NULL};
    static const char *const count_units[] = {"", "k", "M", "G", NULL};
    bool is_bytes = measure == TOP_BY_READ || measure == TOP_BY_WRITTEN;
    const char *const *units = is_bytes                 ? byte_units
                               : measure == TOP_BY_TIME ? time_units
                                                        : count_units;
    if (amount == 0 || window_ms == 0) {
        (void)snprintf(cell, CELL_BYTES, "0");
    } else {
        format_scaled(cell, (double)amount * 1000 / window_ms, units, true);
    }
}

/* `resolution` is NULL if the load is exact. */
static void add_load(top_page_t *self, const Quoral__Load *load, const Quoral__Load *resolution)
{
    uint64_t total = top_amount(self->top->total, self->layout->sort);
    uint64_t part = top_amount(load, self->layout->sort);
    /* Rows are estimates, and may exceed the total. */
    double share = part == 0 ? 0 : part >= total ? 1 : (double)part / (double)total;
    buf_printf(&self->line, "%*.0f%%", SHARE_WIDTH - 1, share * 100);
    for (top_sort_t measure = 0; measure < TOP_BY_COUNT; measure++) {
        char cell[1 + CELL_BYTES] = "~";
        uint64_t amount = top_amount(load, measure);
        bool is_rough = amount / ROUGH_SAMPLES < top_amount(resolution, measure);
        format_rate(cell + is_rough, measure, amount, self->top->window_ms);
        if (self->has_measure[measure]) {
            buf_printf(&self->line, " %*s", measures[measure].width - 1, cell);
        }
    }
}

static void add_load_titles(top_page_t *self)
{
    buf_printf(&self->line, "%*s", SHARE_WIDTH, "SHARE");
    for (top_sort_t measure = 0; measure < TOP_BY_COUNT; measure++) {
        if (self->has_measure[measure]) {
            buf_printf(&self->line, "%*s", measures[measure].width, measures[measure].title);
        }
    }
}

/* ---- fitting the terminal ---- */

/* Deals the remaining lines to the tables in turn, so that short tables leave their share to long ones. */
static void choose_rows(top_page_t *self)
{
    const top_layout_t *layout = self->layout;
    size_t left = self->lines_left;
    for (size_t row = 0; row < layout->limit; row++) {
        for (top_section_t section = 0; section < TOP_OF_COUNT; section++) {
            size_t needed = row == 0 ? 2 : 1; /* the first row brings the title */
            bool is_shown = !layout->is_zoomed || section == layout->section;
            if (is_shown && self->row_counts[section] == row && left >= needed &&
                row < top_row_count(self->top, section, layout->limit)) {
                self->row_counts[section]++;
                left -= needed;
            }
        }
    }
}

/* Returns one width for the names of several tables, so that their numbers line up. */
static size_t choose_name_width(top_page_t *self, top_section_t first, top_section_t end)
{
    size_t wanted = NAME_WIDTH_MIN;
    for (top_section_t section = first; section < end; section++) {
        wanted = larger(wanted, widest_cell(self, section, TEXT_NAME));
    }
    size_t space = remainder_of(self->columns, self->numbers_width);
    size_t fair = larger(NAME_WIDTH_FAIR, remainder_of(space, GAP + CAUSE_WIDTH_FAIR));
    size_t allowed = self->layout->is_zoomed ? space : smaller(space, fair);
    return larger(1, smaller(wanted, allowed));
}

static size_t name_width(const top_page_t *self, top_section_t section)
{
    return section < TOP_OF_PREFIXES ? self->client_width : self->key_width;
}

static void choose_columns(top_page_t *self)
{
    self->numbers_width = SHARE_WIDTH + (size_t)measures[self->layout->sort].width;
    self->has_measure[self->layout->sort] = true;
    for (top_sort_t measure = 0; measure < TOP_BY_COUNT; measure++) {
        size_t width = self->numbers_width + (size_t)measures[measure].width;
        if (!self->has_measure[measure] && NAME_WIDTH_MIN + width <= self->columns) {
            self->has_measure[measure] = true;
            self->numbers_width = width;
        }
    }
    self->client_width = choose_name_width(self, TOP_OF_USERS, TOP_OF_PREFIXES);
    self->key_width = choose_name_width(self, TOP_OF_PREFIXES, TOP_OF_COUNT);
}

/* Sets the widths of the columns after the numbers; 0 omits one. A column that fits whole has priority, because half an
 * address identifies nobody. But space is kept for the prefix, which is still useful when shortened. */
static void choose_causes(top_page_t *self, top_section_t section, size_t widths[TEXT_COUNT])
{
    size_t space = remainder_of(self->columns, name_width(self, section) + self->numbers_width);
    bool has_prefix = widest_cell(self, section, TEXT_PREFIX) > 0;
    for (int may_shorten = 0; may_shorten <= 1; may_shorten++) {
        for (top_column_t column = TEXT_PREFIX; column < TEXT_COUNT; column++) {
            size_t widest = widths[column] ? 0 : widest_cell(self, section, column);
            size_t wanted = larger(widest, strlen(cause_titles[column]));
            bool keeps_space = has_prefix && column != TEXT_PREFIX && !widths[TEXT_PREFIX];
            size_t kept = keeps_space ? GAP + CAUSE_WIDTH_MIN : 0;
            size_t width = smaller(wanted, remainder_of(space, GAP + kept));
            bool is_enough = may_shorten && column != TEXT_CLIENT && width >= CAUSE_WIDTH_MIN;
            if (widest > 0 && (width == wanted || is_enough)) {
                widths[column] = width;
                space -= GAP + width;
            }
        }
    }
}

/* ---- the page ---- */

static void add_sizes(top_page_t *self)
{
    add_text(self, slice_str(section_titles[TOP_OF_SIZES]), self->key_width);
    buf_printf(&self->line, "%*s", SHARE_WIDTH, "SIZE");
    end_line(self, true);
    for (size_t i = 0; i < self->row_counts[TOP_OF_SIZES]; i++) {
        char cell[CELL_BYTES];
        format_scaled(cell, (double)self->top->largest_prefixes[i]->bytes, byte_units, false);
        add_text(self, text_cell(self, TOP_OF_SIZES, i, TEXT_NAME), self->key_width);
        buf_printf(&self->line, " %*s", SHARE_WIDTH - 1, cell);
        end_line(self, false);
    }
}

static void add_table(top_page_t *self, top_section_t section)
{
    size_t widths[TEXT_COUNT] = {0};
    choose_causes(self, section, widths);
    for (size_t line = 0; line <= self->row_counts[section]; line++) {
        if (line == 0) {
            add_text(self, slice_str(section_titles[section]), name_width(self, section));
            add_load_titles(self);
        } else {
            add_text(self, text_cell(self, section, line - 1, TEXT_NAME),
                     name_width(self, section));
            add_load(self, top_rows(self->top, section)[line - 1]->load, self->top->resolution);
        }
        for (top_column_t column = TEXT_PREFIX; column < TEXT_COUNT; column++) {
            if (widths[column]) {
                buf_printf(&self->line, "%*s", GAP, "");
                add_text(self,
                         line ? text_cell(self, section, line - 1, column)
                              : slice_str(cause_titles[column]),
                         widths[column]);
            }
        }
        end_line(self, line == 0);
    }
}

/* Writes the summary, and the reasons why the tables may be incomplete. */
static void add_heading(top_page_t *self)
{
    const Quoral__TopResponse *top = self->top;
    size_t present = 0;
    for (size_t i = 0; i < top->n_members; i++) {
        present += !top->members[i]->missing[0];
    }
    buf_printf(&self->line, "%zu of %zu member%s, last %.0fs, by %s", present, top->n_members,
               top->n_members == 1 ? "" : "s", top->window_ms / 1000.0,
               top_sort_names[self->layout->sort]);
    buf_text(&self->line, self->layout->lines ? "    q: quit  s: sort  t: table" : "");
    end_line(self, false);
    for (slice_t rest = self->layout->trouble; rest.len > 0;) {
        const uint8_t *end = memchr(rest.data, '\n', rest.len);
        size_t len = end ? (size_t)(end - rest.data) : rest.len;
        add_message(self, slice(rest.data, len));
        end_line(self, false);
        rest = slice_skip(rest, len + (end != NULL));
    }
    for (size_t i = 0; i < top->n_members; i++) {
        const Quoral__TopMember *member = top->members[i];
        if (member->missing[0]) {
            add_message(self, slice_str(member->name[0] ? member->name : "A new member"));
            buf_text(&self->line, " is not included: ");
            add_message(self, slice_str(member->missing));
            end_line(self, false);
        }
    }
}

static double memory_share(const Quoral__TopMember *member)
{
    const Quoral__Memory *memory = member ? member->memory : NULL;
    return memory && memory->budget ? (double)memory->used / (double)memory->budget : 0;
}

static void add_bytes(top_page_t *self, const char *before, uint64_t bytes)
{
    char cell[CELL_BYTES];
    format_scaled(cell, (double)bytes, byte_units, false);
    buf_printf(&self->line, "%s %s", before, cell);
}

/* Describes the member that is closest to its budget, with its largest uses. */
static void add_memory(top_page_t *self)
{
    enum { USES_SHOWN = 3 };
    const Quoral__TopMember *fullest = NULL;
    for (size_t i = 0; i < self->top->n_members; i++) {
        if (memory_share(self->top->members[i]) > memory_share(fullest)) {
            fullest = self->top->members[i];
        }
    }
    if (!fullest) {
        return;
    }
    buf_text(&self->line, "Memory of ");
    add_message(self, slice_str(fullest->name));
    add_bytes(self, ":", fullest->memory->used);
    add_bytes(self, " of", fullest->memory->budget);
    top_memory_use_t uses[TOP_MEMORY_USES];
    top_memory_uses(fullest->memory, uses);
    for (size_t shown = 0; shown < USES_SHOWN; shown++) {
        top_memory_use_t *largest = uses;
        for (size_t i = 1; i < TOP_MEMORY_USES; i++) {
            largest = uses[i].bytes > largest->bytes ? &uses[i] : largest;
        }
        if (largest->bytes > 0) {
            buf_text(&self->line, shown ? ", " : "; ");
            add_bytes(self, largest->name, largest->bytes);
            largest->bytes = 0;
        }
    }
    end_line(self, false);
}

static void add_total(top_page_t *self)
{
    add_text(self, slice_str("CLUSTER"), self->client_width);
    add_load_titles(self);
    end_line(self, true);
    add_text(self, slice_str("total"), self->client_width);
    add_load(self, self->top->total, NULL);
    end_line(self, false);
}

void top_text(buf_t *out, const Quoral__TopResponse *top, const top_layout_t *layout)
{
    enum { TOTAL_LINES = 2, LINES_FOR_TOTAL = 8 }; /* a very low terminal shows clients instead */
    top_page_t self = {.top = top,
                       .layout = layout,
                       .out = out,
                       .columns = layout->columns ? layout->columns : SIZE_MAX,
                       .lines_left = layout->lines ? layout->lines : SIZE_MAX};
    add_heading(&self);
    if (self.lines_left > LINES_FOR_TOTAL) {
        add_memory(&self);
    }
    size_t total_lines = self.lines_left >= LINES_FOR_TOTAL ? TOTAL_LINES : 0;
    self.lines_left -= total_lines;
    choose_rows(&self);
    choose_columns(&self);
    self.lines_left += total_lines;
    if (total_lines) {
        add_total(&self);
    }
    for (top_section_t section = 0; section < TOP_OF_COUNT; section++) {
        if (self.row_counts[section] == 0) {
            continue;
        }
        if (!layout->lines) { /* on a terminal, the highlighted titles separate the tables */
            end_line(&self, false);
        }
        if (section == TOP_OF_SIZES) {
            add_sizes(&self);
        } else {
            add_table(&self, section);
        }
    }
    buf_deinit(&self.line);
    buf_deinit(&self.cell);
}
