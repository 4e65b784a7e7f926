#include "server/wiring/cores.h"

#include <assert.h>
#include <inttypes.h>
#include <string.h>

#include "actors/applier/applier.h"
#include "actors/support/auth/auth.h"
#include "actors/support/backup/backup.h"
#include "actors/election/election.h"
#include "actors/support/keeper/keeper.h"
#include "actors/lease/lease.h"
#include "actors/replicator/replicator.h"
#include "actors/replicator/slowness.h"
#include "actors/support/maintenance/maintenance.h"
#include "actors/wal_writer/wal_writer.h"
#include "actors/watch/watch.h"
#include "base/prng.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/raft_log/configuration.h"
#include "messages/raft_log/operations.h"
#include "server/joining/joiner.h"
#include "server/wiring/named_peers.h"
#include "server/wiring/published_entry.h"
#include "server/wiring/applied_check.h"

/* Tests that repeatedly fill and empty a store are built with a shorter period. */
#ifndef QUOTA_ALARM_CLEAR_US
#define QUOTA_ALARM_CLEAR_US 60000000
#endif
/* For how long a continuous backup counts as a trial. Tests shorten this too. */
#ifndef BACKUP_TRIAL_US
#define BACKUP_TRIAL_US UINT64_C(3600000000)
#endif

enum { NATIVE_HEARTBEAT_US = 1000000, NATIVE_LINGER_US = 5000000 };

/* ---- values derived from the options ---- */

static checkpoint_mode_t checkpoint_mode(const options_t *options)
{
    if (!options->sets_checkpoint_gate) {
        return CHECKPOINT_LONG;
    }
    return options->keeps_checkpoints ? CHECKPOINT_ALL : CHECKPOINT_NONE;
}

static bool uses_join(const options_t *options)
{
    return options->join.founders.count > 0;
}

static size_t count_founders(const options_t *options)
{
    return options->join.expected ? options->join.expected : options->join.founders.count;
}

static uint64_t heartbeat_us(const options_t *options)
{
    return (uint64_t)options->heartbeat_ms * 1000;
}

static uint64_t election_timeout_us(const options_t *options)
{
    return (uint64_t)options->election_ms * 1000;
}

/* The time after which a request fails with a timeout. The formula is etcd's. */
static uint64_t request_timeout_us(const options_t *options)
{
    return REQUEST_TIMEOUT_BASE_US + 2 * election_timeout_us(options);
}

/* The minimum TTL of a lease: 1.5 election timeouts, rounded up to whole seconds. */
static int64_t lease_ttl_min_s(const options_t *options)
{
    uint64_t ticks = options->election_ms / options->heartbeat_ms;
    uint64_t ms = ticks * 3 / 2 * options->heartbeat_ms;
    return (int64_t)((ms + 999) / 1000);
}

/* Encodes the URLs as the peer protocol sends them, separated by NUL bytes. */
static bytes_t *encode_urls(const urls_t *urls)
{
    buf_t text = {0};
    for (size_t i = 0; i < urls->count; i++) {
        buf_append(&text, urls->items[i].text, strlen(urls->items[i].text) + (i + 1 < urls->count));
    }
    bytes_t *encoded = buf_bytes(&text);
    buf_deinit(&text);
    return encoded;
}

/* Stores the URLs' texts in `out`, and returns their number. */
static size_t list_url_texts(const urls_t *urls, const char *out[LIMIT_URLS])
{
    for (size_t i = 0; i < urls->count; i++) {
        out[i] = urls->items[i].text;
    }
    return urls->count;
}

static size_t or_limit(size_t wanted, size_t limit)
{
    return wanted ? wanted : limit;
}

/* Returns the last entry after the known commit index that marks this member's store as diverged, or NULL. */
static const entry_t *find_repair(const wal_recovered_t *log)
{
    const entry_t *found = NULL;
    for (size_t i = 0; i < log->entries.count; i++) {
        const entry_t *entry = &log->entries.items[i];
        bool repairs = entry->type == ENTRY_NORMAL && entry->index > log->commit &&
                       operation_repairs(bytes_slice(entry->payload)) == log->identity.member_id;
        found = repairs ? entry : found;
    }
    return found;
}

static history_t history_in_log(const wal_recovered_t *log)
{
    uint64_t index = 0;
    Quoral__Configuration *last =
        configuration_unpack(bytes_slice(wal_recovered_configuration(log, &index)));
    history_t history = last ? history_of(last->history, last->n_history) : (history_t){0};
    quoral__configuration__free_unpacked(last, NULL);
    return history;
}

/* ---- the actors ---- */

/* The ids that mark each gateway's requests in the Raft log. They are never 0, which marks entries that no request
 * waits for. */
typedef struct {
    uint64_t grpc, native;
} gateway_origins_t;

/* `index` is that of a gRPC gateway. The two low bits stay set, so no origin is 0 or that of the ZeroMQ gateway. */
static uint64_t grpc_origin(const gateway_origins_t *origins, unsigned index)
{
    return origins->grpc ^ (uint64_t)index << 2;
}

static applier_t *new_applier(const cores_cfg_t *cfg, const gateway_origins_t *origins,
                              char **error_p)
{
    const options_t *options = cfg->options;
    const entry_t *repair = find_repair(cfg->log);
    applier_cfg_t applier = {
        .store = cfg->store,
        .generations = cfg->generations,
        .origins = {origins->grpc, origins->native},
        .member_id = cfg->log->identity.member_id,
        .start_commit = cfg->log->commit,
        .repair_index = repair ? repair->index : 0,
        .repair_term = repair ? repair->term : 0,
        .compares_first = cfg->options->initial_corrupt_check,
        .uses_join = uses_join(options),
        .flush_entries = options->snapshot_count,
        .catchup_entries = options->snapshot_catchup_entries,
        .report_interval_us = SLOWNESS_APPLY_REPORT_US,
        .compaction_rows = options->compaction_batch_limit,
        .compaction_sleep_us = options->compaction_sleep_us,
        .response_bytes_max = options->derives_response_bytes ? 0 : options->max_response_bytes,
        .memory = cfg->memory,
        .entry_bytes_max = cfg->entry_bytes,
        .configuration = cfg->log->base_configuration,
    };
    for (unsigned i = 1; i <= cfg->extra_gateways; i++) {
        applier.origins[gateway_number(grpc_gateway_at(i))] = grpc_origin(origins, i);
    }
    return applier_new(&applier, &cfg->metrics[ACTOR_APPLIER], error_p);
}

static bool has_other_members(const wal_recovered_t *log)
{
    uint64_t index = 0;
    configuration_t members = {0};
    slice_t encoded = bytes_slice(wal_recovered_configuration(log, &index));
    bool has_others = configuration_decode(&members, encoded) == 0 && members.count > 1;
    configuration_deinit(&members);
    return has_others;
}

/* A sole voter waits while `peer` asks its replicas, and the other addresses in its flags, for a working cluster. That
 * takes up to four PINGs, because each side's first one may find no connection yet. */
static uint64_t asking_us(const options_t *options)
{
    enum { ASKING_MIN_US = 1500000 };
    uint64_t timeout_us = election_timeout_us(options);
    return timeout_us > ASKING_MIN_US ? timeout_us : ASKING_MIN_US;
}

static election_t *new_election(const cores_cfg_t *cfg, bool names_others, uint64_t seed)
{
    uint64_t index = 0;
    election_cfg_t election = {
        .member_id = cfg->log->identity.member_id,
        .term = cfg->log->term,
        .vote = cfg->log->vote,
        .is_in_conflict = cfg->conflict != CONFLICT_NONE,
        .configuration = wal_recovered_configuration(cfg->log, &index),
        .pre_vote = cfg->options->pre_vote,
        .tick_advance = cfg->options->tick_advance,
        .priority = cfg->options->leader_priority,
        .heartbeat_us = heartbeat_us(cfg->options),
        .election_timeout_us = election_timeout_us(cfg->options),
        .alone_delay_us = names_others || has_other_members(cfg->log) ? asking_us(cfg->options) : 0,
        .seed = seed,
    };
    return election_new(&election, &cfg->metrics[ACTOR_ELECTION]);
}

static replicator_t *new_replicator(const cores_cfg_t *cfg, const applier_t *applier)
{
    const wal_recovered_t *log = cfg->log;
    uint64_t applied_ms = applier_latest_ms(applier);
    uint64_t committed = applier_committed_index(applier);
    replicator_cfg_t replicator = {
        .member_id = log->identity.member_id,
        .incarnation = cfg->incarnation,
        .term = log->term,
        .commit = committed > log->commit ? committed : log->commit,
        .applied = applier_applied_index(applier),
        .base_index = log->evicted.index,
        .base_term = log->evicted.term,
        .configuration = log->evicted.configuration,
        .configuration_index = log->evicted.configuration_index,
        .entries = &log->entries,
        .last_lsn = log->lsn,
        .latest_ms = applied_ms > log->evicted.latest_ms ? applied_ms : log->evicted.latest_ms,
        .clock = cfg->clock,
        .catchup_entries = cfg->options->snapshot_catchup_entries,
        .election_timeout_us = election_timeout_us(cfg->options),
        .heartbeat_us = heartbeat_us(cfg->options),
        .memory = cfg->memory,
        .max_learners = cfg->options->max_learners,
        .strict_reconfig = cfg->options->strict_reconfig,
        .is_in_conflict = cfg->conflict != CONFLICT_NONE,
        .priority = cfg->options->leader_priority,
        .uses_join = uses_join(cfg->options),
        .is_open_join = cfg->options->join.is_open,
        .founder_count = count_founders(cfg->options),
        .history_id = prng_next(&(prng_t){.state = ~cfg->seed}) | 1,
        .disk = cfg->quota.disk,
        .disk_context = cfg->quota.context,
        .compacts_when_full = cfg->options->compacts_when_full,
        .all_metrics = cfg->metrics,
    };
    return replicator_new(&replicator, &cfg->metrics[ACTOR_REPLICATOR]);
}

static keeper_t *new_keeper(const cores_cfg_t *cfg)
{
    keeper_cfg_t keeper = {.generations = cfg->generations,
                           .memory = cfg->memory,
                           .by_member = cfg->snapshot_metrics,
                           .continuous_backup = cfg->continuous_backup,
                           .member_id = cfg->log->identity.member_id,
                           .exports_checkpoints = cfg->options->keeps_checkpoints,
                           .compares_first = cfg->options->initial_corrupt_check};
    return keeper_new(&keeper, &cfg->metrics[ACTOR_KEEPER]);
}

static capacity_cfg_t quota_cfg(const cores_cfg_t *cfg)
{
    capacity_cfg_t quota = cfg->quota;
    quota.quota_bytes = cfg->options->quota_bytes;
    quota.compacts_when_full = cfg->options->compacts_when_full;
    return quota;
}

static lease_t *new_lease(const cores_cfg_t *cfg, uint64_t first_forward)
{
    lease_cfg_t lease = {.election_timeout_us = election_timeout_us(cfg->options),
                         .request_timeout_us = request_timeout_us(cfg->options),
                         .first_forward = first_forward,
                         .checkpoints = checkpoint_mode(cfg->options),
                         .may_lack_clears =
                             cfg->options->force_new_cluster && !cfg->options->keeps_checkpoints};
    return lease_new(&lease, &cfg->metrics[ACTOR_LEASE]);
}

static backup_t *new_backup(const cores_cfg_t *cfg)
{
    backup_cfg_t backup = {.io = cfg->backup_io,
                           .directory = cfg->options->backup_dir,
                           .member_id = cfg->log->identity.member_id,
                           .interval_us = cfg->options->backup_interval_us,
                           .keep = cfg->options->backup_keep,
                           .exports_checkpoints = cfg->options->keeps_checkpoints,
                           .continuous_backup = cfg->continuous_backup,
                           .clock = cfg->clock,
                           .maintenance = &cfg->metrics[ACTOR_MAINTENANCE],
                           .disk = cfg->backup_disk,
                           .context = cfg->backup_io};
    return backup_new(&backup, &cfg->metrics[ACTOR_BACKUP]);
}

static auth_t *new_auth(const cores_cfg_t *cfg, uint64_t seed)
{
    uint8_t test_seed[AUTH_SEED_BYTES] = {0};
    memcpy(test_seed, &seed, sizeof seed);
    auth_cfg_t auth = {.bcrypt_cost = cfg->options->auth.bcrypt_cost,
                       .key = cfg->token_key,
                       .ttl_us = cfg->options->auth.signed_ttl_us,
                       .clock = cfg->clock,
                       .seed = cfg->secret_seed ? cfg->secret_seed : test_seed};
    return auth_new(&auth, &cfg->metrics[ACTOR_AUTH]);
}

static join_list_t join_list(const join_options_t *join)
{
    join_list_t list = {.founders = join->founders,
                        .hash = joiner_founders_hash(&join->founders),
                        .expected = join->expected};
    for (size_t i = 0; join->names && i < join->founders.count; i++) {
        list.has_names |= *join->names[i] != '\0';
    }
    return list;
}

static maintenance_t *new_maintenance(const cores_cfg_t *cfg)
{
    maintenance_cfg_t maintenance = {.history_ms = cfg->options->history_ms,
                                     .history_revisions = cfg->options->history_revisions,
                                     .corrupt_check_us = cfg->options->corrupt_check_us,
                                     .compact_hash_check_us = cfg->options->compact_hash_check_us,
                                     .member_id = cfg->log->identity.member_id,
                                     .quota = quota_cfg(cfg),
                                     .alarm_clear_us = QUOTA_ALARM_CLEAR_US,
                                     .extra_gateways = cfg->extra_gateways,
                                     .memory = cfg->memory,
                                     .secret = cfg->secret,
                                     .all_metrics = cfg->metrics,
                                     .conflict = cfg->conflict,
                                     .join = join_list(&cfg->options->join),
                                     .is_open_join = cfg->options->join.is_open,
                                     .max_level = cfg->options->max_level,
                                     .has_force_flag = cfg->has_force_flag,
                                     .makes_backups = cfg->options->backup_dir != NULL,
                                     .continuous_backup = cfg->continuous_backup,
                                     .clock = cfg->clock};
    return maintenance_new(&maintenance, &cfg->metrics[ACTOR_MAINTENANCE]);
}

static watch_t *new_watch(const cores_cfg_t *cfg)
{
    size_t response_bytes = or_limit(cfg->options->max_response_bytes, LIMIT_RESPONSE_BYTES_MAX);
    watch_cfg_t watch = {.progress_notify_us = cfg->options->progress_notify_us,
                         .memory = cfg->memory,
                         .stream_bytes_max = or_limit(cfg->watch_stream_bytes, LIMIT_STREAM_BYTES),
                         .response_bytes_max = response_bytes};
    return watch_new(&watch, &cfg->metrics[ACTOR_WATCH]);
}

static history_position_t find_unsettled(const wal_recovered_t *log)
{
    for (size_t i = log->entries.count; i-- > 0 && log->entries.items[i].index > log->commit;) {
        const entry_t *entry = &log->entries.items[i];
        if (entry->time_ms != 0) {
            return (history_position_t){.index = entry->index, .term = entry->term};
        }
    }
    return (history_position_t){0};
}

static peer_cfg_t peer_cfg(const cores_cfg_t *cfg, const bytes_t *urls, const bytes_t *named_urls)
{
    uint64_t index = 0;
    const bytes_t *configuration = wal_recovered_configuration(cfg->log, &index);
    return (peer_cfg_t){.cluster_id = cfg->log->identity.cluster_id,
                        .member_id = cfg->log->identity.member_id,
                        .incarnation = cfg->incarnation,
                        /* Leaders raise the level to the lowest that any member announces. */
                        .level = or_limit(cfg->options->max_level, cfg->level),
                        .configuration = configuration,
                        .configuration_index = index,
                        .configuration_is_committed = index <= cfg->log->commit,
                        .committed = wal_recovered_committed_configuration(cfg->log),
                        .urls = urls,
                        .founder_count = count_founders(cfg->options),
                        .joins_by_one_name = cfg->options->join.expected != 0,
                        .are_urls_given = cfg->options->advertise_peer_is_given,
                        .name = cfg->options->name,
                        .named_urls = named_urls,
                        .unsettled = find_unsettled(cfg->log),
                        .continuous_backup = cfg->continuous_backup,
                        .clock = cfg->clock,
                        .conflict = cfg->conflict,
                        .has_run = cfg->log->term > 1,
                        .uses_join = uses_join(cfg->options),
                        .founders_hash = joiner_founders_hash(&cfg->options->join.founders),
                        .heartbeat_us = heartbeat_us(cfg->options),
                        .election_timeout_us = election_timeout_us(cfg->options)};
}

/* Returns the settings that the request cores of all gateways share. */
static api_cfg_t api_cfg(const cores_cfg_t *cfg)
{
    const options_t *options = cfg->options;
    return (api_cfg_t){
        .cluster_id = cfg->log->identity.cluster_id,
        .member_id = cfg->log->identity.member_id,
        .name = options->name,
        .has_no_client_urls = options->advertise_client.count == 0,
        .conflict = cfg->conflict,
        .history = history_in_log(cfg->log),
        .has_joined = published_entry_is_in_wal(cfg->log),
        .max_request_bytes = options->max_request_bytes,
        .memory = cfg->memory,
        .max_txn_ops = options->max_txn_ops,
        .part_bytes = options->part_bytes,
        .max_response_bytes = options->max_response_bytes,
        .request_timeout_us = request_timeout_us(options),
        .progress_notify_us = options->progress_notify_us,
        .handling_times = options->metrics_extensive,
        .lease_ttl_min_s = lease_ttl_min_s(options),
        .uses_join = uses_join(options),
        .is_open_join = options->join.is_open,
        .native_is_local = urls_are_local(&options->listen_native),
        .max_level = options->max_level,
        .secret = cfg->secret,
        .strict_reconfig = options->strict_reconfig,
        .clock = cfg->clock,
        .tokens = {.key = cfg->token_key,
                   .ttl_us = options->auth.simple_ttl_us,
                   .clock = cfg->clock},
        .quota = quota_cfg(cfg),
        .applier = &cfg->metrics[ACTOR_APPLIER],
        .leases = &cfg->metrics[ACTOR_LEASE],
        .continuous_backup = cfg->continuous_backup,
        .backups = options->backup_dir ? &cfg->metrics[ACTOR_BACKUP] : NULL,
    };
}

/* Creates the gRPC gateway's request core. It is the one that publishes this member's name and client URLs through
 * Raft. */
static api_t *new_api(const cores_cfg_t *cfg, api_cfg_t api, unsigned index)
{
    const char *urls[LIMIT_URLS];
    api.publishes = index == 0;
    api.allows_passwords = cfg->options->allows_passwords;
    api.siblings = cfg->siblings;
    api.sibling_index = index;
    api.client_url_count = list_url_texts(&cfg->options->advertise_client, urls);
    api.client_urls = urls;
    return api_new(&api, index ? &cfg->extra_answers[index - 1] : &cfg->answers,
                   &cfg->metrics[grpc_gateway_at(index)]);
}

static zmq_gateway_t *new_zmq_gateway(const cores_cfg_t *cfg, const api_cfg_t *api)
{
    const options_t *options = cfg->options;
    const char *urls[LIMIT_URLS];
    size_t url_count = list_url_texts(&options->advertise_publish, urls);
    /* Unrelated servers that run with the same flags have the same cluster ID and member ID. */
    uint64_t publisher_id = api->member_id ^ cfg->incarnation;
    zmq_gateway_cfg_t gateway = {
        .api = *api,
        .sessions = {.cluster_id = api->cluster_id,
                     .member_id = api->member_id,
                     .heartbeat_us = NATIVE_HEARTBEAT_US,
                     .window_octets = LIMIT_NATIVE_WINDOW_OCTETS,
                     .calls_max = LIMIT_NATIVE_CALLS,
                     .clients_max = LIMIT_NATIVE_CLIENTS,
                     .message_bytes_max = options->max_request_bytes + LIMIT_REQUEST_OVERHEAD_BYTES,
                     .progress_ms = (uint32_t)(options->native_progress_us / 1000),
                     .publish_urls = urls,
                     .publish_is_local = urls_are_local(&options->listen_publish),
                     .publish_url_count = url_count,
                     .publisher_id = publisher_id,
                     .lists_endpoints = options->join.founders.count > 0},
        .publisher = {.cluster_id = api->cluster_id,
                      .publisher_id = publisher_id,
                      .progress_us = options->native_progress_us,
                      .linger_us = NATIVE_LINGER_US,
                      .registrations_max = LIMIT_NATIVE_REGISTRATIONS,
                      .registration_bytes_max = LIMIT_NATIVE_REGISTRATION_BYTES},
    };
    return zmq_gateway_new(&gateway, &cfg->publications, &cfg->metrics[ACTOR_ZMQ_GATEWAY]);
}

/* ---- assembly ---- */

static void add_gateways(const cores_cfg_t *cfg, const gateway_origins_t *origins, prng_t *prng,
                         cores_t *out)
{
    api_cfg_t api = api_cfg(cfg);
    for (unsigned i = 0; i <= cfg->extra_gateways; i++) {
        api.origin = grpc_origin(origins, i);
        api.seed = prng_next(prng); /* the gateways must generate different lease ids */
        out->actors[grpc_gateway_at(i)] = (core_t){&api_ops, new_api(cfg, api, i)};
    }
    api.origin = origins->native;
    api.seed = prng_next(prng);
    out->native_api = api;
    if (cfg->publications.publish) {
        out->actors[ACTOR_ZMQ_GATEWAY] = (core_t){&zmq_gateway_ops, new_zmq_gateway(cfg, &api)};
    }
}

char *cores_check(const cores_cfg_t *cfg)
{
    char *error = NULL;
    void *applier = new_applier(cfg, &(gateway_origins_t){.grpc = 3, .native = 1}, &error);
    if (applier) {
        error = applied_check(cfg->log, applier);
        applier_ops.destroy(&applier);
    }
    return error;
}

char *cores_new(const cores_cfg_t *cfg, cores_t *out)
{
    *out = (cores_t){0};
    prng_t prng = {.state = cfg->seed};
    gateway_origins_t origins = {.grpc = prng_next(&prng) | 3};
    origins.native = origins.grpc ^ 2;
    char *error = NULL;
    applier_t *applier = new_applier(cfg, &origins, &error);
    if (!applier) {
        return error;
    }
    out->applied = applier_applied_index(applier);
    error = applied_check(cfg->log, applier);
    if (error) {
        void *core = applier;
        applier_ops.destroy(&core);
        return error;
    }
    if (cfg->continuous_backup) {
        cfg->continuous_backup->trial_us = BACKUP_TRIAL_US;
    }
    uint64_t segment_bytes = or_limit(cfg->segment_bytes, LIMIT_WAL_SEGMENT_BYTES);
    out->peer_urls = encode_urls(&cfg->options->advertise_peer);
    out->named_urls = named_peers(cfg->options);
    out->peer = peer_cfg(cfg, out->peer_urls, out->named_urls);
    peer_t *peer = peer_new(&out->peer, &cfg->metrics[ACTOR_PEER], cfg->peer_metrics);
    core_t *actors = out->actors;
    actors[ACTOR_APPLIER] = (core_t){&applier_ops, applier};
    actors[ACTOR_ELECTION] =
        (core_t){&election_ops, new_election(cfg, out->named_urls != NULL, prng_next(&prng))};
    actors[ACTOR_REPLICATOR] = (core_t){&replicator_ops, new_replicator(cfg, applier)};
    actors[ACTOR_WAL_WRITER] = (core_t){&wal_writer_ops, wal_writer_new(cfg->log, segment_bytes)};
    actors[ACTOR_KEEPER] = (core_t){&keeper_ops, new_keeper(cfg)};
    actors[ACTOR_LEASE] = (core_t){&lease_ops, new_lease(cfg, origins.grpc)};
    actors[ACTOR_MAINTENANCE] = (core_t){&maintenance_ops, new_maintenance(cfg)};
    actors[ACTOR_BACKUP] = (core_t){&backup_ops, new_backup(cfg)};
    actors[ACTOR_AUTH] = (core_t){&auth_ops, new_auth(cfg, cfg->seed)};
    actors[ACTOR_WATCH] = (core_t){&watch_ops, new_watch(cfg)};
    actors[ACTOR_PEER] = (core_t){&peer_ops, peer};
    add_gateways(cfg, &origins, &prng, out);
    return NULL;
}

void cores_deinit(cores_t *self)
{
    bytes_unref(&self->peer_urls);
    bytes_unref(&self->named_urls);
    *self = (cores_t){0};
}
