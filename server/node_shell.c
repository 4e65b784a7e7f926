#include "server/node_shell.h"

#include <signal.h>
#include <stdlib.h>
#include <sys/random.h>
#include <unistd.h>

#include "actors/support/auth/auth.h"
#include "actors/support/curve/curve_shell.h"
#include "actors/gateway/gateway_shell.h"
#include "actors/support/peer/peer_shell.h"
#include "actors/runtime/actor_shell.h"
#include "actors/runtime/libc/exhaustion_shell.h"
#include "actors/runtime/wiring.h"
#include "actors/wal_writer/wal_disk.h"
#include "actors/gateway/zmq/zmq_gateway_shell.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/version.h"
#include "net/wait_reason_shell.h"
#include "server/storage/backup_disk_shell.h"
#include "server/wiring/cores.h"
#include "server/process/damage_restart_shell.h"
#include "server/storage/disk_watch_shell.h"
#include "server/monitoring/health_socket_shell.h"
#include "server/listeners/log_listeners_shell.h"
#include "server/security/node_auth_shell.h"
#include "server/security/node_curve_shell.h"
#include "server/storage/node_data_shell.h"
#include "server/process/node_descriptors_shell.h"
#include "server/listeners/node_dns_shell.h"
#include "server/wiring/node_gateways_shell.h"
#include "server/process/node_libc_shell.h"
#include "server/listeners/node_listeners_shell.h"
#include "server/listeners/node_native_shell.h"
#include "server/monitoring/node_pages_shell.h"
#include "server/security/node_secret_shell.h"
#include "server/joining/registration_shell.h"
#include "server/monitoring/request_log_shell.h"
#include "server/security/node_tls_shell.h"
#include "server/log/notify_shell.h"
#include "server/monitoring/process_shell.h"
#include "server/storage/node_notes_shell.h"
#include "server/process/start_timeout_shell.h"
#include "store/data_dir/data_dir_join.h"

struct node {
    options_t *options;
    log_t *log;
    uint64_t incarnation;
    node_listeners_t *listeners;
    log_listeners_t listeners_log;
    data_dir_t *dir;
    data_disks_t data_disks;
    backup_disk_t *backup_disk; /* NULL without --backup-dir */
    disk_watch_t *disk_watch;
    node_data_t data;
    metrics_t metrics[ACTORS_MAX]; /* ACTOR_NONE holds those that belong to no actor */
    curve_service_t *curve;        /* NULL if CURVE is not used */
    peer_metrics_t peer_metrics;
    snapshot_metrics_t snapshot_metrics;
    inbound_t *inbound; /* until the peer shell takes it over */
    peer_shell_t *peer_shell;
    join_registration_t *registration; /* NULL without --join */
    affinity_shell_t *affinity;        /* places the actors' threads; may be NULL */
    runtime_t *actors[ACTORS_MAX];
    int actor_count; /* including ACTOR_NONE */
    node_secret_t secret;
    tls_files_t *tls;        /* for clients; NULL without TLS */
    tls_relay_t *peer_relay; /* TLS for peers */
    certificate_watch_t *certificates;
    periodic_task_t *start_timeout; /* until the member is ready; may be NULL */
    jwt_key_t *token_key;           /* NULL for simple tokens */
    node_gateways_t gateways;
    node_pages_t pages;
    request_log_t native_requests;
    zmq_gateway_shell_t *native_shell;
    node_native_t native;
    node_notes_t notes;
};

/* Lines from an outbox have no source location, so the actor's name is logged as the caller. */
static void log_for_actor(void *context, log_level_t level, actor_id_t actor, const char *text,
                          const log_field_t *fields)
{
    log_write(context, level, actor_name(actor), text, fields);
}

static void log_for_core(void *context, log_level_t level, actor_id_t actor, const char *text,
                         const log_field_t *fields)
{
    log_listeners_write(context, level, actor_name(actor), text, fields);
}

static node_join_cfg_t join_cfg(const node_t *self)
{
    return (node_join_cfg_t){.options = self->options,
                             .log = self->log,
                             .curve = curve_domain(self->curve, CURVE_PEER),
                             .relay = self->peer_relay,
                             .dir = self->dir,
                             .listeners = self->listeners,
                             .inbound = self->inbound};
}

/* ---- actors ---- */

/* Called when a core finds that this member no longer belongs to the cluster. The main thread gets SIGTERM with the
 * reason attached, and shuts down in order. The text lives as long as the actor. */
static void end_node(void *context, actor_id_t actor, const char *text)
{
    log_for_actor(context, LEVEL_WARN, actor, text, NULL);
    sigqueue(getpid(), SIGTERM, (union sigval){.sival_ptr = (void *)(uintptr_t)text});
}

/* Called for a turn of the applier that exceeds --warning-apply-duration. */
static void slow_apply(void *context, uint64_t took_us)
{
    node_t *self = context;
    metrics_add(&self->metrics[ACTOR_APPLIER], METRIC_SLOW_APPLY, 1);
    request_log_slow_apply(self->log, took_us, self->options->warning_apply_us);
}

static zmq_gateway_shell_t *new_native_shell(node_t *self)
{
    zmq_gateway_shell_cfg_t cfg = {.message_bytes_max = self->options->max_request_bytes +
                                                        LIMIT_REQUEST_OVERHEAD_BYTES,
                                   .metrics = &self->metrics[ACTOR_ZMQ_GATEWAY],
                                   .curve = curve_domain(self->curve, CURVE_NATIVE),
                                   .log = log_for_actor,
                                   .log_context = self->log,
                                   .slow = request_log_init(&self->native_requests, self->log,
                                                            self->options->warning_unary_request_us,
                                                            request_log_text_address)};
    return zmq_gateway_shell_new(&cfg);
}

static uint64_t read_clock_ms(void *context)
{
    (void)context;
    return clock_unix_us() / 1000;
}

static char *make_cores(node_t *self, cores_t *cores)
{
    uint64_t now_us = clock_unix_us();
    self->incarnation = now_us;
    uint8_t secret_seed[AUTH_SEED_BYTES];
    if (getrandom(secret_seed, sizeof secret_seed, 0) != sizeof secret_seed) {
        return xstrdup("cannot generate authentication tokens: getrandom() failed");
    }
    self->data_disks =
        (data_disks_t){.store = self->options->data_dir, .wal = data_dir_wal(self->dir)};
    self->disk_watch = disk_watch_new(data_disks_measure, &self->data_disks);
    cores_cfg_t cfg = {
        .options = self->options,
        .log = &self->data.recovered,
        .store = self->data.store,
        .generations = self->data.generations,
        .conflict = self->data.conflict,
        .has_force_flag = self->data.force.is_given,
        .level = FEATURE_LEVEL,
        .incarnation = now_us,
        .backup_io = self->backup_disk ? backup_disk_io(self->backup_disk) : NULL,
        .backup_disk = backup_disk_measure,
        .clock = {.read_ms = read_clock_ms},
        .quota = {.has_default = data_dir_is_limited(self->dir),
                  .disk = disk_watch_latest,
                  .context = self->disk_watch},
        .seed = clock_random_seed(),
        .secret = self->secret.shared,
        .token_key = self->token_key,
        .secret_seed = secret_seed,
        .answers = self->gateways.sinks[0],
        .extra_gateways = self->gateways.count - 1,
        .extra_answers = &self->gateways.sinks[1],
        .siblings = self->gateways.siblings,
        .publications = zmq_gateway_shell_sink(self->native_shell),
        .metrics = self->metrics,
        .peer_metrics = &self->peer_metrics,
        .snapshot_metrics = &self->snapshot_metrics,
        .memory = exhaustion_budget(),
        .continuous_backup = &self->notes.backup,
    };
    char *error = cores_new(&cfg, cores);
    explicit_bzero(secret_seed, sizeof secret_seed);
    /* A snapshot may replace the store, so only the cores keep references to it. */
    shared_unref(&self->data.store);
    return error;
}

static peer_shell_t *new_peer_shell(node_t *self, const cores_t *cores)
{
    peer_shell_cfg_t cfg = {.peer = cores->actors[ACTOR_PEER].core,
                            .metrics = &self->metrics[ACTOR_PEER],
                            .by_member = &self->peer_metrics,
                            .curve = curve_domain(self->curve, CURVE_PEER),
                            .relay = self->peer_relay,
                            .log = log_for_actor,
                            .log_context = self->log,
                            .store_conflict = node_notes_save_conflict,
                            .conflict_context = &self->notes,
                            .election = &self->metrics[ACTOR_ELECTION],
                            .core = &cores->peer};
    return peer_shell_new(&cfg, &self->inbound);
}

static void on_serving(void *context)
{
    node_t *self = context;
    process_forget_start();
    log_begun(self->log);
    periodic_task_destroy(&self->start_timeout);
    char *error = notify_send(getenv("NOTIFY_SOCKET"), "READY=1\nSTATUS=");
    if (error) {
        char *text = xasprintf("cannot notify the service manager: %s", error);
        log_write(self->log, LEVEL_WARN, LOG_HERE, text, NULL);
        free(text);
        free(error);
    }
}

static void init_pages(node_t *self, const cores_t *cores)
{
    const options_t *options = self->options;
    const rpc_metrics_t *rpc[GATEWAYS_MAX] = {0};
    for (unsigned i = 0; i <= self->gateways.count; i++) {
        const void *core = cores->actors[gateway_at(i)].core;
        rpc[i] = gateway_at(i) == ACTOR_ZMQ_GATEWAY ? zmq_gateway_rpc_metrics(core)
                                                    : api_rpc_metrics(core);
    }
    node_pages_init(&self->pages, self->actors, self->metrics, rpc, self->gateways.count - 1,
                    self->data.recovered.identity.member_id, options->enable_pprof);
    self->pages.pages.console = options->console;
    self->pages.pages.cluster_id = self->data.recovered.identity.cluster_id;
    self->pages.pages.access = (http_access_t){.origins = options->cors,
                                               .hosts = options->host_whitelist,
                                               .known_hosts = options->known_hosts};
    self->pages.pages.has_no_json = !options->json_gateway;
    self->pages.metrics.extensive = options->metrics_extensive;
    self->pages.metrics.gates = options->gates;
    self->pages.metrics.log = self->log;
    self->pages.metrics.peers = &self->peer_metrics;
    self->pages.metrics.snapshots = &self->snapshot_metrics;
}

static void open_gateways(node_t *self, const cores_t *cores)
{
    gateway_cfg_t common = {
        .pages = &self->pages.pages,
        .tls = {.files = self->tls, .log = log_for_actor, .log_context = self->log},
        .on_serving = on_serving,
        .serving_context = self,
    };
    node_gateways_open(&self->gateways, &common, self->options, cores, self->metrics, self->log);
}

/* Every write waits for the WAL writer's thread, which wakes up three times per write and has little to do each time.
 * It gets a higher priority, so that it does not queue behind other threads. */
enum { WAL_PRIORITY_BOOST = 10 };

/* These actors do long background work. On a shared CPU they would delay requests, so they are not pinned. */
static bool does_background_work(actor_id_t id)
{
    return id == ACTOR_KEEPER || id == ACTOR_BACKUP || id == ACTOR_MAINTENANCE;
}

/* Creates an actor for each core. The table lists the actors that need more than a mailbox. */
static void make_actors(node_t *self, const cores_t *cores)
{
    runtime_cfg_t cfgs[ACTORS_MAX] = {
        [ACTOR_APPLIER] = {.slow_turn_us = self->options->warning_apply_us,
                           .slow_turn = slow_apply,
                           .slow_context = self},
        [ACTOR_WAL_WRITER] = {.port = wal_disk_port,
                              .port_context = self->data.disk,
                              .nicer = WAL_PRIORITY_BOOST},
        [ACTOR_PEER] = {.network = peer_shell_network,
                        .port_context = self->peer_shell,
                        .loop = peer_shell_loop,
                        .loop_context = self->peer_shell},
        [ACTOR_ZMQ_GATEWAY] = {.loop = zmq_gateway_shell_loop, .loop_context = self->native_shell},
    };
    for (unsigned i = 0; i < self->gateways.count; i++) {
        cfgs[grpc_gateway_at(i)] = (runtime_cfg_t){.loop = gateway_loop,
                                                   .on_handover = gateway_on_handover,
                                                   .loop_context = self->gateways.shells[i]};
    }
    for (int id = 1; id < self->actor_count; id++) {
        runtime_cfg_t *cfg = &cfgs[id];
        cfg->id = (actor_id_t)id;
        cfg->host = self->actors[wiring_host(cfg->id)];
        cfg->extra_gateways = self->gateways.count - 1;
        cfg->memory = exhaustion_budget();
        cfg->ops = cores->actors[id].ops;
        cfg->core = cores->actors[id].core;
        cfg->metrics = &self->metrics[id];
        cfg->end_node = end_node;
        cfg->end_context = self->log;
        cfg->on_damage = damage_restart;
        cfg->log = log_for_core;
        cfg->log_context = &self->listeners_log;
        cfg->affinity = does_background_work((actor_id_t)id) ? NULL : self->affinity;
        self->actors[id] = runtime_new(cfg);
    }
}

/* ---- listeners ---- */

typedef struct {
    node_t *node;
    listener_kind_t kind;
    const urls_t *urls; /* all URLs of the same flag */
} client_listener_t;

static char *take_for_clients(void *context, const url_t *url, int fd)
{
    const client_listener_t *listener = context;
    admission_listen(fd, CONNECTION_CLIENT);
    listener_tls_mode_t tls_mode = node_listeners_tls_mode(listener->urls, url);
    log_listeners_add(&listener->node->listeners_log, listener->kind, tls_mode, fd);
    gateway_add_listener(listener->node->gateways.shells[0], listener->kind, tls_mode, fd);
    return NULL;
}

static char *listen_for_clients(node_t *self)
{
    const options_t *options = self->options;
    bool has_http_port = options->listen_client_http.count > 0;
    const struct {
        flag_t flag;
        listener_kind_t kind;
        const urls_t *urls;
    } kinds[] = {{FLAG_LISTEN_CLIENT, has_http_port ? LISTENER_GRPC : LISTENER_CLIENTS,
                  &options->listen_client},
                 {FLAG_LISTEN_CLIENT_HTTP, LISTENER_HTTP, &options->listen_client_http},
                 {FLAG_LISTEN_METRICS, LISTENER_METRICS, &options->listen_metrics}};
    char *error = NULL;
    for (size_t i = 0; i < sizeof kinds / sizeof *kinds && !error; i++) {
        client_listener_t listener = {.node = self, .kind = kinds[i].kind, .urls = kinds[i].urls};
        bool all = false;
        error = node_listeners_hand_over(self->listeners, kinds[i].flag, take_for_clients,
                                         &listener, &all);
    }
    return error;
}

static void listen_for_health(node_t *self)
{
    char *error = NULL;
    int fd = health_socket_listen(&error);
    if (fd >= 0) {
        gateway_add_listener(self->gateways.shells[0], LISTENER_HEALTH, LISTENER_TLS_OFF, fd);
    } else if (error) {
        log_write(self->log, LEVEL_WARN, LOG_HERE, error, NULL);
    }
    free(error);
}

static char *serve_listeners(node_t *self, zmq_gateway_t *native)
{
    node_listeners_t *listeners = self->listeners;
    self->native = (node_native_t){.options = self->options,
                                   .log = self->log,
                                   .shell = self->native_shell,
                                   .core = native,
                                   .grpc_apis = self->gateways.apis};
    char *error = node_native_listen(&self->native, listeners);
    error = error ? error : listen_for_clients(self);
    listen_for_health(self);
    return error ? error
                 : node_dns_listen(self->options, listeners, self->gateways.shells[0],
                                   &self->metrics[ACTOR_GRPC_GATEWAY]);
}

/* ---- lifecycle ---- */

static char *make_member(node_t *self)
{
    cores_t cores = {0};
    self->listeners_log =
        (log_listeners_t){.log = self->log, .identity = self->data.recovered.identity};
    node_gateways_init(&self->gateways, self->options->gateways);
    self->native_shell = new_native_shell(self);
    /* A member that has data starts listening only now, so clients and probes are refused at once while its store is
     * opened. */
    char *error = node_listeners_open(self->listeners);
    error = error ? error : node_listeners_serve_peers(self->listeners, self->inbound);
    error = error ? error : make_cores(self, &cores);
    if (error) {
        return error;
    }
    zmq_gateway_t *native = cores.actors[ACTOR_ZMQ_GATEWAY].core;
    self->peer_shell = new_peer_shell(self, &cores);
    init_pages(self, &cores);
    open_gateways(self, &cores);
    make_actors(self, &cores);
    cores_deinit(&cores);
    return serve_listeners(self, native);
}

/* With --join, this can wait indefinitely for the other members. */
static char *open_data(node_t *self, node_failure_t *failure)
{
    const options_t *options = self->options;
    node_join_cfg_t join = join_cfg(self);
    join.is_removed_p = &failure->is_removed;
    if (options->join.founders.count > 0 && options->listen_client.count > 0) {
        wait_reason_open(options->listen_client.items[0].port, options->name);
    }
    char *error = node_data_open(&self->data, &join, self->metrics);
    wait_reason_close();
    return error;
}

static char *assemble(node_t *self, node_failure_t *failure)
{
    char *error = NULL;
    data_dir_cfg_t dir = {.path = self->options->data_dir, .wal_path = self->options->wal_dir};
    error = node_descriptors_begin(self->options, self->log, &self->metrics[ACTOR_NONE]);
    error = error ? error : node_libc_start(self->options, self->log, &self->affinity);
    error = error ? error : node_secret_init(&self->secret, self->options);
    error = error ? error
                  : node_curve_start(self->options, self->secret.shared, &self->metrics[ACTOR_NONE],
                                     self->log, &self->curve);
    if (!error && data_dir_lock(&self->dir, io_posix(), &dir, &error) == 0) {
        error = node_secret_guard_data(self->options, self->dir);
        error = error ? error : node_tls_open(self->options, self->log, &self->tls);
        error = error ? error
                      : node_tls_open_relay(self->options, self->secret.ca, self->log,
                                            &self->metrics[ACTOR_NONE], &self->peer_relay);
        error = error ? error : node_auth_key(self->options, &self->token_key);
        self->inbound = inbound_new(curve_domain(self->curve, CURVE_PEER), self->peer_relay);
        error = error ? error : open_data(self, failure);
    }
    if (!error && self->secret.ca) {
        error = node_tls_issue(self->options, self->secret.ca, self->log, &self->tls);
    }
    if (!error) {
        node_notes_start(&self->notes, self->dir, exhaustion_budget(), self->log);
        error = make_member(self);
    }
    if (!error && self->options->join.founders.count > 0 && self->data.conflict == CONFLICT_NONE) {
        const node_join_cfg_t join = join_cfg(self);
        error = registration_start(&join, &self->data.recovered, self->incarnation,
                                   &self->metrics[ACTOR_ELECTION], &self->registration);
    }
    entries_deinit(&self->data.recovered.entries); /* the replicator has its own references */
    return error;
}

static void start_by_stage(node_t *self)
{
    for (int id = 1; id < self->actor_count; id++) {
        runtime_connect(self->actors[id]);
    }
    for (unsigned stage = 0; stage < WIRING_STAGES; stage++) {
        /* The extra gateways start before the first one, which reports that the member is ready. */
        for (int id = ACTOR_COUNT; id < self->actor_count; id++) {
            if (wiring_stage((actor_id_t)id) == stage) {
                runtime_start(self->actors[id]);
            }
        }
        for (int id = 1; id < ACTOR_COUNT; id++) {
            if (wiring_stage((actor_id_t)id) == stage) {
                runtime_start(self->actors[id]);
            }
        }
    }
}

char *node_start(options_t *options, log_t *log, node_t **node_p, node_failure_t *failure)
{
    node_t *self = xcalloc(1, sizeof *self);
    self->options = options;
    self->log = log;
    self->actor_count = ACTOR_COUNT + (int)options->gateways - 1;
    self->backup_disk = backup_disk_new(options, &self->data_disks, log);
    self->listeners = node_listeners_new(options, log);
    for (int id = 1; id < self->actor_count; id++) {
        self->metrics[id].clock_us = clock_monotonic_us;
    }
    char *error = assemble(self, failure);
    failure->is_port_taken = node_listeners_are_taken(self->listeners);
    if (error) {
        node_stop(&self);
        return error;
    }
    self->start_timeout = start_timeout_watch_leader(&self->metrics[ACTOR_ELECTION], log);
    start_by_stage(self);
    self->certificates = node_tls_watch(options, log, &self->metrics[ACTOR_NONE]);
    *node_p = self;
    return NULL;
}

static void stop_by_stage(node_t *self)
{
    /* The gateways drain together, so that stopping takes no longer than with one. */
    for (unsigned i = 0; i <= self->gateways.count && self->actors[gateway_at(i)]; i++) {
        runtime_begin_stop(self->actors[gateway_at(i)]);
    }
    for (unsigned stage = WIRING_STAGES; stage-- > 0;) {
        for (int id = 1; id < self->actor_count; id++) {
            if (self->actors[id] && wiring_stage((actor_id_t)id) == stage) {
                runtime_stop(self->actors[id]);
            }
        }
    }
    for (int id = 1; id < self->actor_count; id++) {
        if (self->actors[id]) {
            runtime_join(self->actors[id]);
        }
    }
}

/* A failure is harmless: the end marker keeps its previous value. */
static void record_end_of_log(node_t *self)
{
    char *error = NULL;
    if (self->data.disk && wal_disk_record_end(self->data.disk, &error) != 0) {
        log_write(self->log, LEVEL_WARN, LOG_HERE, error, NULL);
        free(error);
    }
}

void node_stop(node_t **node_p)
{
    node_t *self = *node_p;
    *node_p = NULL;
    if (!self) {
        return;
    }
    damage_restart_disable();
    registration_destroy(&self->registration);
    certificate_watch_destroy(&self->certificates);
    backup_disk_begin_stop(self->backup_disk);
    stop_by_stage(self);
    periodic_task_destroy(&self->start_timeout); /* after the gateway, which may also destroy it */
    node_notes_stop(&self->notes);
    record_end_of_log(self);
    node_gateways_close(&self->gateways);
    tls_files_destroy(&self->tls);
    jwt_key_unref(&self->token_key);
    peer_shell_destroy(&self->peer_shell);
    inbound_destroy(&self->inbound);
    tls_relay_destroy(&self->peer_relay);
    zmq_gateway_shell_destroy(&self->native_shell);
    node_native_deinit(&self->native);
    node_listeners_destroy(&self->listeners);
    curve_stop(&self->curve); /* after the last socket that uses CURVE */
    node_descriptors_end();
    for (int id = 1; id < self->actor_count; id++) {
        runtime_destroy(&self->actors[id]);
    }
    log_listeners_deinit(&self->listeners_log);
    affinity_shell_destroy(&self->affinity);
    node_gateways_deinit(&self->gateways);
    node_secret_deinit(&self->secret);
    node_data_deinit(&self->data);
    backup_disk_destroy(&self->backup_disk);
    disk_watch_destroy(&self->disk_watch);
    data_dir_close(&self->dir);
    free(self);
}
