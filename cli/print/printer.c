#include "cli/print/printer.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/xalloc.h"

static const struct {
    const char *format;
    const printer_ops_t *ops;
} formats[] = {
    {"fields", &printer_fields}, {"json", &printer_json},   {"protobuf", &printer_protobuf},
    {"simple", &printer_simple}, {"table", &printer_table},
};

#define FORMATS (sizeof formats / sizeof formats[0])

bool printer_init(printer_t *self, const char *format, bool hex, FILE *out, FILE *err)
{
    for (size_t i = 0; i < FORMATS; i++) {
        if (strcmp(formats[i].format, format) == 0) {
            *self = (printer_t){.ops = formats[i].ops,
                                .format = formats[i].format,
                                .hex = hex,
                                .out = out,
                                .err = err};
            return true;
        }
    }
    return false;
}

int printer_refuse(printer_t *self)
{
    fprintf(self->err, "Error: %s not supported as output format\n", self->format);
    return 4;
}

int printer_refuse_all_but(printer_t *self, const bool can[])
{
    const char *separator = "";
    fputs("Warning: --write-out for this command must be one of ", self->err);
    for (size_t i = 0; i < FORMATS; i++) {
        if (can[i]) {
            fprintf(self->err, "%s%s", separator, formats[i].format);
            separator = ", ";
        }
    }
    fputc('\n', self->err);
    return printer_refuse(self);
}

int printer_flush(printer_t *self)
{
    /* The command goes on: a full disk for its output is no reason to give up a lease or a lock. */
    if (fflush(self->out) != 0) {
        self->write_error = errno;
    }
    return 0;
}

/* ---- rows shared by simple and table ---- */

static cells_t new_cells(const char *const *titles, size_t columns, size_t rows)
{
    return (cells_t){titles, columns, xcalloc(rows * columns + 1, sizeof(char *)), rows};
}

void cells_deinit(cells_t *self)
{
    for (size_t i = 0; i < self->rows * self->columns; i++) {
        free(self->items[i]);
    }
    free(self->items);
    *self = (cells_t){0};
}

char *printer_join(char *const *items, size_t n, const char *separator)
{
    buf_t text = {0};
    for (size_t i = 0; i < n; i++) {
        buf_printf(&text, "%s%s", i > 0 ? separator : "", items[i]);
    }
    return buf_take_text(&text);
}

static char *yes_no(bool value)
{
    return xstrdup(value ? "true" : "false");
}

cells_t printer_member_cells(const Etcdserverpb__MemberListResponse *answer)
{
    static const char *const titles[] = {"ID",         "Status",       "Name",
                                         "Peer Addrs", "Client Addrs", "Is Learner"};
    cells_t cells = new_cells(titles, 6, answer->n_members);
    char **cell = cells.items;
    for (size_t i = 0; i < answer->n_members; i++) {
        const Etcdserverpb__Member *member = answer->members[i];
        *cell++ = xasprintf("%" PRIx64, member->id);
        *cell++ = xstrdup(member->name[0] == 0 ? "unstarted" : "started");
        *cell++ = xstrdup(member->name);
        *cell++ = printer_join(member->peerurls, member->n_peerurls, ",");
        *cell++ = printer_join(member->clienturls, member->n_clienturls, ",");
        *cell++ = yes_no(member->islearner);
    }
    return cells;
}

cells_t printer_health_cells(const endpoint_health_t *items, size_t n)
{
    static const char *const titles[] = {"endpoint", "health", "took", "error"};
    cells_t cells = new_cells(titles, 4, n);
    char **cell = cells.items;
    for (size_t i = 0; i < n; i++) {
        *cell++ = xstrdup(items[i].endpoint);
        *cell++ = yes_no(items[i].healthy);
        *cell++ = xstrdup(items[i].took);
        *cell++ = xstrdup(items[i].error);
    }
    return cells;
}

char *printer_size(uint64_t bytes)
{
    static const char *const units[] = {"B", "kB", "MB", "GB", "TB", "PB", "EB"};
    if (bytes < 10) {
        return xasprintf("%" PRIu64 " B", bytes);
    }
    size_t unit = 0;
    double scale = 1;
    while (unit + 1 < sizeof units / sizeof units[0] && (double)bytes / scale >= 1000) {
        scale *= 1000;
        unit++;
    }
    /* One decimal, rounded half up; shown below ten. */
    double value = (double)(uint64_t)((double)bytes / scale * 10 + 0.5) / 10;
    return xasprintf(value < 10 ? "%.1f %s" : "%.0f %s", value, units[unit]);
}

static char *percent_unused(int64_t size, int64_t used)
{
    /* etcdctl divides by zero here; an empty database wastes nothing. */
    return xasprintf("%" PRId64 "%%", size == 0 ? 0 : 100 - used * 100 / size);
}

/* The cells of a member of Quoral; empty ones for others. */
static char **add_product(char **cell, const endpoint_status_t *item)
{
    bool is_quoral = item->product_version != NULL;
    *cell++ = xstrdup(is_quoral ? item->product_version : "");
    *cell++ = !is_quoral                ? xstrdup("")
              : item->product_quota > 0 ? printer_size(item->product_quota)
                                        : xstrdup("none");
    return cell;
}

cells_t printer_status_cells(const endpoint_status_t *items, size_t n, bool with_product)
{
    static const char *const titles[] = {
        "endpoint",
        "ID",
        "version",
        "storage version",
        "db size",
        "in use",
        "percentage not in use",
        "quota",
        "is leader",
        "is learner",
        "raft term",
        "raft index",
        "raft applied index",
        "errors",
        "downgrade target version",
        "downgrade enabled",
        "quoral version",
        "quoral quota",
    };
    bool some_quoral = false;
    for (size_t i = 0; i < n; i++) {
        some_quoral |= with_product && items[i].product_version != NULL;
    }
    cells_t cells = new_cells(titles, some_quoral ? 18 : 16, n);
    char **cell = cells.items;
    for (size_t i = 0; i < n; i++) {
        const Etcdserverpb__StatusResponse *status = items[i].status;
        uint64_t member = status->header != NULL ? status->header->member_id : 0;
        const Etcdserverpb__DowngradeInfo *downgrade = status->downgradeinfo;
        *cell++ = xstrdup(items[i].endpoint);
        *cell++ = xasprintf("%" PRIx64, member);
        *cell++ = xstrdup(status->version);
        *cell++ = xstrdup(status->storageversion);
        *cell++ = printer_size((uint64_t)status->dbsize);
        *cell++ = printer_size((uint64_t)status->dbsizeinuse);
        *cell++ = percent_unused(status->dbsize, status->dbsizeinuse);
        *cell++ = printer_size((uint64_t)status->dbsizequota);
        *cell++ = yes_no(status->leader == member);
        *cell++ = yes_no(status->islearner);
        *cell++ = xasprintf("%" PRIu64, status->raftterm);
        *cell++ = xasprintf("%" PRIu64, status->raftindex);
        *cell++ = xasprintf("%" PRIu64, status->raftappliedindex);
        *cell++ = printer_join(status->errors, status->n_errors, ", ");
        *cell++ = xstrdup(downgrade != NULL ? downgrade->targetversion : "");
        *cell++ = yes_no(downgrade != NULL && downgrade->enabled);
        if (some_quoral) {
            cell = add_product(cell, &items[i]);
        }
    }
    return cells;
}

cells_t printer_hashkv_cells(const endpoint_hashkv_t *items, size_t n)
{
    static const char *const titles[] = {"endpoint", "hash", "hash revision"};
    cells_t cells = new_cells(titles, 3, n);
    char **cell = cells.items;
    for (size_t i = 0; i < n; i++) {
        *cell++ = xstrdup(items[i].endpoint);
        *cell++ = xasprintf("%" PRIu32, items[i].hash->hash);
        *cell++ = xasprintf("%" PRId64, items[i].hash->hash_revision);
    }
    return cells;
}

cells_t printer_file_summary_cells(const file_summary_t *file)
{
    static const char *const titles[] = {"hash", "revision", "total keys", "total size", "version"};
    cells_t cells = new_cells(titles, 5, 1);
    cells.items[0] = xasprintf("%" PRIx32, file->hash);
    cells.items[1] = xasprintf("%" PRId64, file->revision);
    cells.items[2] = xasprintf("%" PRIu64, file->keys);
    cells.items[3] = printer_size(file->bytes);
    cells.items[4] = xstrdup(file->version);
    return cells;
}

cells_t printer_file_hashkv_cells(const file_hashkv_t *hash)
{
    static const char *const titles[] = {"hash", "hash revision", "compact revision"};
    cells_t cells = new_cells(titles, 3, 1);
    cells.items[0] = xasprintf("%" PRIu32, hash->hash);
    cells.items[1] = xasprintf("%" PRId64, hash->revision);
    cells.items[2] = xasprintf("%" PRId64, hash->compacted);
    return cells;
}

const char *printer_alarm_name(int32_t alarm, char buffer[PRINTER_ALARM_BYTES])
{
    const ProtobufCEnumValue *value =
        protobuf_c_enum_descriptor_get_value(&etcdserverpb__alarm_type__descriptor, alarm);
    snprintf(buffer, PRINTER_ALARM_BYTES, "%" PRId32, alarm);
    return value != NULL ? value->name : buffer;
}
