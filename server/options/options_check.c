/* What the values must be, in etcd's order and words (its embed package). */
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "net/http/http_access.h"
#include "base/text/go_quote.h"
#include "base/text/go_value.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "server/options/gates.h"
#include "server/options/options_steps.h"
#include "base/time/time_units.h"

#define HOUR_NS 3600000000000

typedef struct {
    const flag_set_t *flags;
    options_t *options;
} check_t;

static const flag_value_t *value_of(const check_t *self, flag_t flag)
{
    return &self->flags->values[flag];
}

static const char *text_of(const check_t *self, flag_t flag)
{
    return self->flags->values[flag].text;
}

/* ---- logging ---- */
static int compare_texts(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

static void add_output(options_t *options, const char *text, size_t len)
{
    static const char url[] = "file:///"; /* zap's other way to write an absolute path */
    size_t skip = strncmp(text, url, strlen(url)) == 0 ? strlen(url) - 1 : 0;
    char *output = xstrndup(text + skip, len - skip);
    bool is_journal = strcmp(output, "systemd/journal") == 0;
    if (is_journal) {
        options_warn(options, FLAG_LOG_OUTPUTS,
                     "systemd/journal logs to stderr, which systemd sends to the journal");
    }
    if (is_journal || strcmp(output, "default") == 0) {
        free(output);
        output = xstrdup("stderr");
    }
    options->log.outputs[options->log.output_count++] = output;
}

static char *check_outputs(const check_t *self)
{
    log_options_t *log = &self->options->log;
    const char *text = text_of(self, FLAG_LOG_OUTPUTS);
    const char *list = *text ? text : "default";
    log->outputs = xcalloc(LIMIT_LOG_OUTPUTS, sizeof *log->outputs);
    char *error = NULL;
    size_t defaults = 0;
    bool more = true;
    for (const char *rest = list; more && !error;) {
        size_t len = strcspn(rest, ",");
        more = rest[len] == ',';
        defaults += len == 7 && memcmp(rest, "default", 7) == 0;
        if (log->output_count == LIMIT_LOG_OUTPUTS) {
            error = xasprintf("--log-outputs has more than %d outputs", LIMIT_LOG_OUTPUTS);
        } else if (len == 0) {
            error = xstrdup("--log-outputs contains an empty name");
        } else {
            add_output(self->options, rest, len);
        }
        rest += len + 1;
    }
    if (!error && defaults > 0 && log->output_count > defaults) {
        error = xstrdup("--log-outputs: multi logoutput for \"default\" is not supported yet");
    }
    qsort(log->outputs, log->output_count, sizeof *log->outputs, compare_texts);
    size_t kept = 0;
    for (size_t i = 0; i < log->output_count; i++) {
        if (kept > 0 && strcmp(log->outputs[kept - 1], log->outputs[i]) == 0) {
            free(log->outputs[i]);
        } else {
            log->outputs[kept++] = log->outputs[i];
        }
    }
    log->output_count = kept;
    return error;
}

/* There are no lines between error and fatal here, so panic means fatal. */
static log_level_t level_of(const char *text)
{
    static const struct {
        const char *name;
        log_level_t level;
    } levels[] = {
        {"debug", LEVEL_DEBUG}, {"info", LEVEL_INFO},    {"", LEVEL_INFO},
        {"warn", LEVEL_WARN},   {"warning", LEVEL_WARN}, {"error", LEVEL_ERROR},
    };
    for (size_t i = 0; i < sizeof levels / sizeof *levels; i++) {
        if (strcasecmp(levels[i].name, text) == 0) {
            return levels[i].level;
        }
    }
    return LEVEL_FATAL;
}

static char *check_logging(const check_t *self)
{
    const char *logger = text_of(self, FLAG_LOGGER);
    const char *format = text_of(self, FLAG_LOG_FORMAT);
    if (strcmp(logger, "zap") != 0) {
        char *quoted = quoted_as_typed(logger);
        char *error = xasprintf("--logger: unknown logger option %s (expected zap)", quoted);
        free(quoted);
        return error;
    }
    if (strcmp(format, "json") != 0 && strcmp(format, "console") != 0 && *format) {
        return xasprintf("--log-format: unknown log format: %s, supported values json, console",
                         format);
    }
    self->options->log.console = strcmp(format, "console") == 0;
    self->options->log.level = level_of(text_of(self, FLAG_LOG_LEVEL));
    char *error = check_outputs(self);
    return error ? error : options_check_rotation(self->flags, self->options);
}

/* ---- addresses ---- */
static char *check_listen(const check_t *self, flag_t flag, urls_t *target)
{
    const flag_value_t *value = value_of(self, flag);
    char *reason = urls_check_bind(&value->urls);
    char *error = reason ? xasprintf("--%s: %s", flag_info(flag)->name, reason) : NULL;
    free(reason);
    urls_copy(target, &value->urls);
    return error;
}

static char *check_advertise(const check_t *self, flag_t flag, const char *form, urls_t *target)
{
    const flag_value_t *value = value_of(self, flag);
    char *error = urls_check_host(&value->urls);
    if (error) {
        char *list = urls_text(&value->urls);
        char *quoted = quoted_as_typed(list);
        char *text =
            xasprintf("--%s %s must be %s (%s)", flag_info(flag)->name, quoted, form, error);
        free(quoted);
        free(list);
        free(error);
        return text;
    }
    urls_copy(target, &value->urls);
    return NULL;
}

static char *check_addresses(const check_t *self)
{
    options_t *options = self->options;
    char *error = check_listen(self, FLAG_LISTEN_PEER, &options->listen_peer);
    if (!error) {
        error = check_listen(self, FLAG_LISTEN_CLIENT, &options->listen_client);
    }
    if (!error) {
        error = check_listen(self, FLAG_LISTEN_CLIENT_HTTP, &options->listen_client_http);
    }
    if (!error) {
        error = check_listen(self, FLAG_LISTEN_METRICS, &options->listen_metrics);
    }
    if (!error) {
        error =
            check_advertise(self, FLAG_ADVERTISE_PEER, "\"host:port\"", &options->advertise_peer);
        options->advertise_peer_is_given = value_of(self, FLAG_ADVERTISE_PEER)->is_set;
    }
    if (!error) {
        error = check_advertise(self, FLAG_ADVERTISE_CLIENT,
                                "in the format \"host:port\", \"unix:/path/to/socket\" or "
                                "\"unixs:/path/to/socket\"",
                                &options->advertise_client);
    }
    error = error ? error : options_check_backup(self->flags, options);
    error = error ? error : options_check_level(self->flags, options);
    error = error ? error : options_check_dns(self->flags, options);
    error = error ? error : options_check_auth(self->flags, options);
    return error ? error : options_check_native(self->flags, options);
}

/* ---- times ---- */
static char *check_times(const check_t *self)
{
    uint64_t heartbeat = value_of(self, FLAG_HEARTBEAT)->number;
    uint64_t election = value_of(self, FLAG_ELECTION)->number;
    if (value_of(self, FLAG_COMPACT_HASH)->integer <= 0) {
        return xstrdup("--compact-hash-check-time must be >0");
    }
    if (heartbeat == 0) {
        return xstrdup("--heartbeat-interval must be >0 (set to 0ms)");
    }
    if (election == 0) {
        return xstrdup("--election-timeout must be >0 (set to 0ms)");
    }
    if (heartbeat > election / 5) {
        return xasprintf("--election-timeout[%llums] should be at least as 5 times as "
                         "--heartbeat-interval[%llums]",
                         (unsigned long long)election, (unsigned long long)heartbeat);
    }
    if (election > 50000) {
        return xasprintf("--election-timeout[%llums] is too long, and should be set less than "
                         "50000ms",
                         (unsigned long long)election);
    }
    uint64_t priority = value_of(self, FLAG_LEADER_PRIORITY)->number;
    if (priority > LEADER_PRIORITY_MAX) {
        return xasprintf("--leader-priority must be between 0 and %d (set to %llu)",
                         LEADER_PRIORITY_MAX, (unsigned long long)priority);
    }
    self->options->leader_priority = leader_priority_of(priority);
    self->options->heartbeat_ms = (uint32_t)heartbeat;
    self->options->election_ms = (uint32_t)election;
    return NULL;
}

/* Negative means the same as 0: off. */
static uint64_t micros_of(const check_t *self, flag_t flag)
{
    int64_t nanoseconds = value_of(self, flag)->integer;
    return nanoseconds > 0 ? ((uint64_t)nanoseconds + 999) / 1000 : 0;
}

/* grpc-go has the same minimum for pings, and a file counts nanoseconds: with "3" for three seconds no answer would
 * be in time, and every client would be cut off. */
static uint64_t keepalive_of(const check_t *self, flag_t flag)
{
    const uint64_t least_us = 1000000;
    uint64_t us = micros_of(self, flag);
    if (us == 0 || us >= least_us) {
        return us;
    }
    char *text =
        xasprintf("--%s: adjusting keepalive time to minimum period of 1s", flag_info(flag)->name);
    options_note(self->options, LEVEL_WARN, text, NULL);
    free(text);
    return least_us;
}

static void set_intervals(const check_t *self)
{
    options_t *options = self->options;
    options->keepalive_min_us = micros_of(self, FLAG_KEEPALIVE_MIN);
    options->keepalive_interval_us = keepalive_of(self, FLAG_KEEPALIVE_INTERVAL);
    options->keepalive_timeout_us = keepalive_of(self, FLAG_KEEPALIVE_TIMEOUT);
    options->compaction_sleep_us = micros_of(self, FLAG_COMPACTION_SLEEP);
    if (options->compaction_sleep_us == 0) {
        options->compaction_sleep_us = 10000;
    }
    options->warning_apply_us = micros_of(self, FLAG_WARN_APPLY);
    options->warning_unary_request_us = micros_of(self, FLAG_WARN_UNARY);
    options->progress_notify_us = micros_of(self, FLAG_WATCH_PROGRESS);
    if (options->progress_notify_us == 0) {
        options->progress_notify_us = 600000000; /* the default, as in etcd */
    }
    if (options->progress_notify_us < 100000) {
        options_note(options, LEVEL_WARN,
                     "--watch-progress-notify-interval: adjusting watch progress notify interval "
                     "to minimum period",
                     LOG_FIELDS(log_text("min-watch-progress-notify-interval", "100ms")));
        options->progress_notify_us = 100000;
    }
}

/* ---- sizes ---- */
static uint64_t zero_if_negative(const check_t *self, flag_t flag)
{
    int64_t number = value_of(self, flag)->integer;
    if (number < 0) {
        options_warn(self->options, flag, "is negative; using 0");
    }
    return number < 0 ? 0 : (uint64_t)number;
}

static char *check_sizes(const check_t *self)
{
    options_t *options = self->options;
    const flag_set_t *flags = self->flags;
    uint64_t request =
        options_at_most(flags, FLAG_MAX_REQUEST_BYTES, LIMIT_REQUEST_BYTES_MAX, options);
    if (request == 0) {
        options_warn(options, FLAG_MAX_REQUEST_BYTES, "is 0; using the default");
        request = strtoull(flag_info(FLAG_MAX_REQUEST_BYTES)->initial, NULL, 10);
    }
    if (request > (10u << 20)) {
        options_note(options, LEVEL_WARN,
                     "--max-request-bytes: exceeded recommended request limit of 10 MiB", NULL);
    }
    uint64_t response =
        options_at_most(flags, FLAG_MAX_RESPONSE_BYTES, LIMIT_RESPONSE_BYTES_MAX, options);
    if (response > 0 && response < request) {
        return xstrdup("--max-response-bytes must be at least --max-request-bytes");
    }
    if (value_of(self, FLAG_GATEWAYS)->number > LIMIT_GATEWAYS) {
        return xasprintf(
            "--gateways must be at most %d, or 0 to derive it from the number of CPU cores",
            LIMIT_GATEWAYS);
    }
    options->gateways = (unsigned)value_of(self, FLAG_GATEWAYS)->number;
    options->memory_bytes = (size_t)value_of(self, FLAG_MEMORY_BUDGET)->number;
    if (options->memory_bytes > 0 && options->memory_bytes < LIMIT_MEMORY_BYTES_MIN) {
        return xasprintf("--memory-budget-bytes must be at least %u (%u MiB)",
                         LIMIT_MEMORY_BYTES_MIN, LIMIT_MEMORY_BYTES_MIN >> 20);
    }
    options->max_response_bytes = (size_t)response;
    options->max_request_bytes = (size_t)request;
    options->max_txn_ops =
        (size_t)options_at_most(flags, FLAG_MAX_TXN_OPS, LIMIT_MESSAGE_FIELDS, options);
    options->quota_bytes = value_of(self, FLAG_QUOTA)->integer;
    options->disable_speedups = value_of(self, FLAG_DISABLE_SPEEDUPS)->yes;
    options->max_learners = (size_t)zero_if_negative(self, FLAG_MAX_LEARNERS);
    uint32_t streams = (uint32_t)value_of(self, FLAG_MAX_STREAMS)->number;
    options->max_concurrent_streams = streams ? streams : UINT32_MAX; /* as in grpc-go */
    uint64_t batch = zero_if_negative(self, FLAG_COMPACTION_BATCH);
    options->compaction_batch_limit = batch ? batch : 1000;
    options->snapshot_count = value_of(self, FLAG_SNAPSHOT_COUNT)->number;
    if (options->snapshot_count == 0) {
        options->snapshot_count = 10000;
    }
    options->snapshot_catchup_entries = value_of(self, FLAG_SNAPSHOT_CATCHUP)->number;
    if (options->snapshot_catchup_entries == 0) {
        options->snapshot_catchup_entries = 5000;
    }
    return NULL;
}

/* ---- flags with rules of their own ---- */

/* How much history stays. A number alone is of revisions, or of hours. */
static char *read_retention(const check_t *self, bool is_revisions)
{
    const char *text = text_of(self, FLAG_COMPACTION_RETENTION);
    int64_t number = 0;
    int64_t nanoseconds = 0;
    char *reason = NULL;
    char *error = NULL;
    bool is_number = *text == '\0' || (!go_parse_int(text, 10, &number) && number >= 0);
    if (is_number && is_revisions) {
        self->options->history_revisions = number;
    } else if (is_number && number > INT64_MAX / HOUR_NS) { /* Go's longest duration */
        options_warn(self->options, FLAG_COMPACTION_RETENTION,
                     "is too long; automatic compaction is off");
    } else if (is_number) {
        self->options->history_ms = (uint64_t)number * (HOUR_NS / NS_PER_MS);
    } else if (!go_parse_duration(text, &nanoseconds, &reason)) {
        error = xasprintf("error parsing --auto-compaction-retention: %s", reason);
    } else if (nanoseconds < 0) {
        options_warn(self->options, FLAG_COMPACTION_RETENTION,
                     "is negative; automatic compaction is off");
    } else if (nanoseconds > 0 && is_revisions) {
        self->options->history_revisions = nanoseconds;
        options_warn(
            self->options, FLAG_COMPACTION_RETENTION,
            "is a duration, but --auto-compaction-mode is revision: as in etcd, each "
            "nanosecond counts as one revision, so history is practically never compacted");
    } else {
        self->options->history_ms = ((uint64_t)nanoseconds + NS_PER_MS - 1) / NS_PER_MS;
    }
    free(reason);
    return error;
}

static char *check_compaction(const check_t *self)
{
    const char *mode = text_of(self, FLAG_COMPACTION_MODE);
    if (*mode == '\0') {
        return xstrdup("undefined auto-compaction-mode (--auto-compaction-mode, expected periodic "
                       "or revision)");
    }
    if (strcmp(mode, "periodic") != 0 && strcmp(mode, "revision") != 0) {
        char *quoted = quoted_as_typed(mode);
        char *error =
            xasprintf("unknown auto-compaction-mode %s (--auto-compaction-mode, expected periodic "
                      "or revision)",
                      quoted);
        free(quoted);
        return error;
    }
    if (strcmp(mode, "revision") == 0 && !value_of(self, FLAG_COMPACTION_RETENTION)->is_set) {
        options_note(self->options, LEVEL_WARN,
                     "--auto-compaction-mode has no effect without --auto-compaction-retention",
                     NULL);
    }
    return read_retention(self, strcmp(mode, "revision") == 0);
}

static void check_metrics(const check_t *self)
{
    const char *metrics = text_of(self, FLAG_METRICS);
    self->options->metrics_extensive = strcmp(metrics, "extensive") == 0;
    if (!self->options->metrics_extensive && strcmp(metrics, "basic") != 0) {
        options_warn(self->options, FLAG_METRICS, "is neither basic nor extensive; using basic");
    }
}

/* A key without a list would let everybody in, a list without a key nobody. */
static char *check_curve(const check_t *self, flag_t secret, flag_t allowed, char **secret_p,
                         char **allowed_p)
{
    const char *key = text_of(self, secret);
    const char *keys = text_of(self, allowed);
    if (!*key != !*keys) {
        return xasprintf("--%s and --%s must be given together", flag_info(secret)->name,
                         flag_info(allowed)->name);
    }
    *secret_p = *key ? xstrdup(key) : NULL;
    *allowed_p = *keys ? xstrdup(keys) : NULL;
    return NULL;
}

/* When members compare their data. */
static char *check_corruption(const check_t *self)
{
    options_t *options = self->options;
    const flag_value_t *interval = value_of(self, FLAG_CORRUPT_CHECK);
    const flag_value_t *after_compaction = value_of(self, FLAG_COMPACT_HASH);
    if (interval->integer < 0) {
        return xstrdup("--corrupt-check-time must not be negative");
    }
    options->initial_corrupt_check = gates_has(options->gates, "InitialCorruptCheck");
    options->corrupt_check_us = ((uint64_t)interval->integer + NS_PER_US - 1) / NS_PER_US;
    if (gates_has(options->gates, "CompactHashCheck")) {
        options->compact_hash_check_us =
            ((uint64_t)after_compaction->integer + NS_PER_US - 1) / NS_PER_US;
    } else if (after_compaction->is_set) {
        options_note(
            options, LEVEL_WARN,
            "--compact-hash-check-time has no effect without --feature-gates=CompactHashCheck=true",
            NULL);
    }
    return NULL;
}

static char *check_special(const check_t *self)
{
    if (strcmp(text_of(self, FLAG_DISCOVERY_FALLBACK), "proxy") == 0) {
        return xstrdup("v2 proxy is deprecated, and --discovery-fallback can't be configured as "
                       "\"proxy\"");
    }
    if (!http_access_is_origins(text_of(self, FLAG_CORS))) {
        return xasprintf(
            "--cors must be * or a list of origins such as https://console.example, not "
            "\"%s\"",
            text_of(self, FLAG_CORS));
    }
    char *error = options_check_gates(self->flags, self->options);
    error = error ? error : check_corruption(self);
    if (error) {
        return error;
    }
    if (value_of(self, FLAG_V2_DEPRECATION)->is_set) {
        options_note(
            self->options, LEVEL_WARN,
            "--v2-deprecation is deprecated and scheduled for removal in v3.8. The default "
            "value is enforced, ignoring user input.",
            NULL);
    }
    options_t *options = self->options;
    error = check_compaction(self);
    if (!error) {
        error = check_curve(self, FLAG_PEER_CURVE_SECRET, FLAG_PEER_CURVE_ALLOWED,
                            &options->peer_curve_secret_key, &options->peer_curve_allowed_keys);
    }
    if (!error) {
        error = check_curve(self, FLAG_NATIVE_CURVE_SECRET, FLAG_NATIVE_CURVE_ALLOWED,
                            &options->native_curve_secret_key, &options->native_curve_allowed_keys);
    }
    check_metrics(self);
    return error;
}

/* ---- who this is ---- */
static char *set_identity(const check_t *self)
{
    options_t *options = self->options;
    const flag_value_t *cluster = value_of(self, FLAG_INITIAL_CLUSTER);
    options->name = xstrdup(text_of(self, FLAG_NAME));
    if (!*options->name) {
        return xstrdup("--name must not be empty; omit it to use \"default\"");
    }
    options->initial_cluster_token = xstrdup(text_of(self, FLAG_CLUSTER_TOKEN));
    if (strlen(options->name) > LIMIT_NAME_BYTES ||
        strlen(options->initial_cluster_token) > LIMIT_NAME_BYTES) {
        return xasprintf("--name and --initial-cluster-token must not be longer than %d bytes",
                         LIMIT_NAME_BYTES);
    }
    options->join_existing = strcmp(text_of(self, FLAG_CLUSTER_STATE), "existing") == 0;
    const char *dir = text_of(self, FLAG_DATA_DIR);
    options->data_dir = *dir ? xstrdup(dir) : xasprintf("%s.etcd", options->name);
    const char *wal_dir = text_of(self, FLAG_WAL_DIR);
    options->wal_dir = *wal_dir ? xstrdup(wal_dir) : NULL;
    if (*dir == '\0') {
        options_note(options, LEVEL_WARN, "'data-dir' was empty; using default",
                     LOG_FIELDS(log_text("data-dir", options->data_dir)));
    }
    options->has_initial_cluster = cluster->is_set;
    /* A name alone means a cluster of this member, as etcd reads it. */
    if (strcmp(options->name, "default") != 0 &&
        strcmp(cluster->text, flag_info(FLAG_INITIAL_CLUSTER)->initial) == 0) {
        options->initial_cluster = bootstrap_alone(options->name, &options->advertise_peer);
    } else {
        options->initial_cluster = xstrdup(cluster->text);
    }
    return NULL;
}

/* Who may call over HTTP, beside what users and certificates say. */
static void set_access(const check_t *self)
{
    options_t *options = self->options;
    options_list_known_hosts(options);
    options->cors = xstrdup(text_of(self, FLAG_CORS));
    options->host_whitelist = xstrdup(text_of(self, FLAG_HOST_WHITELIST));
    options->json_gateway = value_of(self, FLAG_GATEWAY)->yes;
}

static void set_switches(const check_t *self)
{
    options_t *options = self->options;
    options->pre_vote = value_of(self, FLAG_PRE_VOTE)->yes;
    options->strict_reconfig = value_of(self, FLAG_STRICT_RECONFIG)->yes;
    options->tick_advance = value_of(self, FLAG_TICK_ADVANCE)->yes;
    options->enable_pprof = value_of(self, FLAG_PPROF)->yes;
    const char *console = text_of(self, FLAG_CONSOLE);
    options->console = strcmp(console, "false") == 0   ? CONSOLE_OFF
                       : strcmp(console, "write") == 0 ? CONSOLE_WRITE
                                                       : CONSOLE_READ;
    options->socket_reuse_port = value_of(self, FLAG_REUSE_PORT)->yes;
    options->force_new_cluster = value_of(self, FLAG_FORCE_NEW)->yes;
    if (options->force_new_cluster) {
        options_note(options, LEVEL_WARN,
                     "UNSAFE: --force-new-cluster is set: all other members may be dropped; remove "
                     "the flag before the next start",
                     NULL);
    }
    options->unsafe_no_fsync = value_of(self, FLAG_NO_FSYNC)->yes;
    if (options->unsafe_no_fsync) {
        options_note(options, LEVEL_WARN,
                     "UNSAFE: --unsafe-no-fsync is set: a power failure or an operating system "
                     "crash can lose acknowledged writes and break the cluster",
                     NULL);
    }
}

char *options_check(const flag_set_t *flags, options_t *options)
{
    check_t self = {.flags = flags, .options = options};
    char *error = check_logging(&self);
    if (!error) {
        error = check_addresses(&self);
    }
    if (!error) {
        error = check_times(&self);
    }
    if (!error && options->join.founders.count == 0 && !options->secret_path &&
        flags->values[FLAG_LISTEN_CLIENT].is_set && !flags->values[FLAG_ADVERTISE_CLIENT].is_set) {
        error = xstrdup("--advertise-client-urls is required when --listen-client-urls is set "
                        "explicitly");
    }
    if (!error) {
        error = check_special(&self);
    }
    if (!error) {
        error = options_check_tls(flags, options);
    }
    if (!error) {
        options_check_support(flags, options);
        error = check_sizes(&self);
    }
    if (!error) {
        error = set_identity(&self);
    }
    if (!error) {
        set_intervals(&self);
        set_switches(&self);
        set_access(&self);
        error = options_check_address_conflicts(options);
    }
    if (!error) {
        options_disable_conflicting_defaults(options);
    }
    return error;
}
