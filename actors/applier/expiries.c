/* Counts expired service instances for the metrics, and detects when most instances of a service expire at once, or its
 * last one does. This costs nothing unless a lease with a key under /services/ expires.
 *
 * The rule is that of the service's instance set (in messages/), but ignores instance states. The first expiry in a
 * service opens a window that lasts for that lease's TTL. Within it, the number of expired keys is compared with the
 * number that remain. An instance that has registered again counts as alive.
 *
 * The windows feed only a metric and a log message. They are neither stored nor replicated, and may differ between
 * members. */

#include "actors/applier/applier_state.h"
#include "base/wire.h"
#include "messages/field_numbers.h"
#include "messages/services/instance.h"
#include "base/time/time_units.h"

#define SERVICES_PREFIX "/services/"

/* Copies the service name from an instance key. Returns false if the key is not an instance key. */
static bool parse_service_name(slice_t key, char name[EXPIRY_NAME_BYTES])
{
    size_t root = strlen(SERVICES_PREFIX);
    const uint8_t *slash = memchr(key.data + root, '/', key.len - root);
    size_t len = slash ? (size_t)(slash - key.data) - root : EXPIRY_NAME_BYTES;
    if (len >= EXPIRY_NAME_BYTES) {
        return false;
    }
    memcpy(name, key.data + root, len);
    name[len] = '\0';
    return strlen(name) == len && instance_is_name(name);
}

/* Counts the service's current keys. Returns 0 or < 0. */
static int count_keys(applier_t *self, const char *name, uint64_t *count)
{
    buf_t key = {0};
    buf_t end = {0};
    buf_t out = {0};
    buf_text(&key, SERVICES_PREFIX);
    buf_text(&key, name);
    buf_append(&end, key.data, key.len);
    buf_byte(&key, '/');
    buf_byte(&end, '/' + 1);
    mvcc_head_t head = *mvcc_current(self->mvcc);
    head.revision = mvcc_entry_revision(self->mvcc);
    mvcc_range_t range = {.interval = {.key = buf_slice(&key), .range_end = buf_slice(&end)},
                          .count_only = true};
    int rc = mvcc_range(mvcc_reader(self->mvcc), &head, &range, &out);
    *count = rc ? 0 : wire_get_u64(buf_slice(&out), PB_RANGE_RESPONSE_COUNT);
    buf_deinit(&key);
    buf_deinit(&end);
    buf_deinit(&out);
    return rc;
}

/* Returns the service's window. If it has none, the window that ends first is reused. */
static expiry_t *window_of(applier_t *self, const char *name)
{
    expiry_t *oldest = &self->expiries[0];
    for (size_t i = 0; i < EXPIRIES_MAX; i++) {
        expiry_t *window = &self->expiries[i];
        if (strcmp(window->name, name) == 0) {
            return window;
        }
        oldest = window->until_ms < oldest->until_ms ? window : oldest;
    }
    *oldest = (expiry_t){0};
    memcpy(oldest->name, name, strlen(name) + 1);
    return oldest;
}

/* Records whether this instance was draining, and whether it sets suspect_ms, and so becomes a suspect even if fewer
 * than three instances expire. Returns 0 or < 0. */
static int note_value(expired_t *expired, const kv_reader_t *reader, slice_t key)
{
    kv_value_t value = {0};
    mvcc_record_t record;
    instance_t instance;
    int rc = mvcc_get(reader, key, &value, &record);
    if (rc == 0 && instance_read(record.value, &instance) == 0) {
        expired->is_unexpected |= instance.state != INSTANCE_DRAINING;
        expired->has_suspect_ms |= instance.has_suspect_ms && instance.suspect_ms > 0;
        instance_deinit(&instance);
    }
    kv_value_deinit(&value);
    return rc < 0 ? rc : 0;
}

int expiries_note_key(void *context, const kv_reader_t *reader, slice_t key)
{
    expired_t *expired = context;
    char name[EXPIRY_NAME_BYTES];
    if (slice_starts_with(key, slice_str(SERVICES_PREFIX)) && parse_service_name(key, name)) {
        if (expired->count == 0) {
            memcpy(expired->name, name, sizeof name);
        }
        if (strcmp(expired->name, name) == 0 && ++expired->count < INSTANCE_MASS_EXPIRY_MIN) {
            return note_value(expired, reader, key);
        }
    }
    return 0;
}

/* Returns the number of expiries at which to count the remaining keys again. Counting is slower than deleting, so a
 * large service is recounted only when the expiries could be a majority, or when they have doubled, since other
 * instances may have deregistered in the meantime. */
static uint64_t next_recount(uint64_t gone, uint64_t left)
{
    enum { RECOUNT_SLACK = 64 };
    if (left <= gone + RECOUNT_SLACK) {
        return gone;
    }
    uint64_t most = gone + (left - gone) / 2;
    return most < 2 * gone ? most : 2 * gone;
}

/* Returns how many keys have been deleted other than as expired instances. Any of them may have been an instance. */
static uint64_t other_deletions(const applier_t *self)
{
    return mvcc_deletions(self->mvcc) - self->expired_instances;
}

/* Whether `gone` expiries could outnumber the remaining keys, assuming that all other deletions since the last count
 * were in this service. */
static bool may_be_majority(const applier_t *self, const expiry_t *window, uint64_t gone)
{
    uint64_t others = other_deletions(self) - window->other_deletions;
    return others >= window->counted || 2 * gone > window->counted - others;
}

void expiries_forget_counts(applier_t *self)
{
    for (size_t i = 0; i < EXPIRIES_MAX; i++) {
        self->expiries[i].counted = 0;
    }
}

/* Starts a window with `present` instances. Three expiries within one TTL can straddle two windows, so the last two of
 * the previous window carry over if they are recent and still missing. */
static void begin_window(expiry_t *window, uint64_t present, uint64_t now_ms, uint64_t ttl_ms)
{
    uint64_t missing = !window->is_told && window->before > present ? window->before - present : 0;
    uint64_t carried = 0;
    while (carried < missing && carried < 2 && window->last_ms[carried] + ttl_ms >= now_ms) {
        carried++;
    }
    window->until_ms = now_ms + ttl_ms;
    window->before = present + carried;
    window->gone = carried;
    window->has_suspect_ms = window->has_suspect_ms && carried > 0;
    window->is_told = false;
}

static void add_to_window(expiry_t *window, const expired_t *expired, uint64_t now_ms)
{
    window->gone += expired->count;
    window->has_suspect_ms |= expired->has_suspect_ms;
    window->last_ms[1] = expired->count > 1 ? now_ms : window->last_ms[0];
    window->last_ms[0] = now_ms;
}

int expiries_count(applier_t *self, const expired_t *expired, int64_t ttl_s, outbox_t *out)
{
    if (expired->count == 0 || self->restore.phase != RESTORE_SERVING) {
        return 0;
    }
    metrics_add(self->metrics, METRIC_INSTANCES_EXPIRED, expired->count);
    self->expired_instances += expired->count;
    uint64_t now_ms = self->latest_ms;
    expiry_t *window = window_of(self, expired->name);
    bool is_new = now_ms > window->until_ms;
    uint64_t gone = window->gone + expired->count;
    if (!is_new &&
        (window->is_told || gone < window->look_at || !may_be_majority(self, window, gone))) {
        add_to_window(window, expired, now_ms);
        return 0;
    }
    uint64_t left = 0;
    int rc = count_keys(self, expired->name, &left);
    if (rc) {
        return rc;
    }
    if (is_new) {
        begin_window(window, left + expired->count, now_ms, (uint64_t)ttl_s * MS_PER_S);
    }
    add_to_window(window, expired, now_ms);
    window->look_at = next_recount(window->gone, left);
    window->counted = window->gone + left;
    window->other_deletions = other_deletions(self);
    uint64_t missing = window->before > left ? window->before - left : 0;
    missing = missing < window->gone ? missing : window->gone;
    if (missing > left && (missing >= INSTANCE_MASS_EXPIRY_MIN || window->has_suspect_ms)) {
        window->is_told = true;
        metrics_add(self->metrics, METRIC_SERVICES_EXPIRED, 1);
        outbox_log(out, LEVEL_WARN, "most instances of a service have expired at once",
                   LOG_FIELDS(log_text("service", window->name), log_u64("expired", missing),
                              log_u64("left", left)));
    } else if (left == 0 && expired->is_unexpected) {
        metrics_add(self->metrics, METRIC_SERVICES_EMPTIED, 1);
        outbox_log(out, LEVEL_WARN, "the last instance of a service has expired",
                   LOG_FIELDS(log_text("service", window->name)));
    }
    return 0;
}
