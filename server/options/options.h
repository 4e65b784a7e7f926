/* options: the server's configuration, from the command line, the environment or a configuration file. Pure: the caller
 * supplies the function that reads the file (options_shell.h has the real one).
 *
 * The syntax and the messages are etcd's, so that existing command lines and unit files work. An unsupported flag is
 * reported by name, never silently ignored. docs/reference/configuration.md lists every flag. */
#pragma once

#include "actors/gateway/web/console/console.h"
#include "messages/peer/leader_priority.h"
#include "net/bootstrap.h"
#include "net/credentials_file.h"
#include "server/options/flags.h"
#include "server/log/log_line.h"

/* By default, the ZeroMQ ports are this far above the first client URL's port. */
enum { REQUEST_PORT_OFFSET = 2, PUBLISH_PORT_OFFSET = 3 };

typedef enum {
    OPTIONS_RUN,
    OPTIONS_HELP,
    OPTIONS_HELP_ALL,
    OPTIONS_VERSION,
    OPTIONS_PRINT_WIRING,
    OPTIONS_HEALTH,
    OPTIONS_CHECK_CONFIG,
    OPTIONS_RESTORE,
    OPTIONS_RESET,
    OPTIONS_RECOVER,
} options_action_t;

/* A log line to be written once the log is open. */
typedef struct {
    log_level_t level;
    char *text;
    char *fields; /* output of log_fields_append */
} option_note_t;

/* Where the configuration file sets a flag. `key` is NULL if it does not. */
typedef struct {
    const char *key;
    size_t line;
} option_place_t;

/* The TLS settings for clients (https:// and unixs:// URLs) or for peers (https:// URLs). Strings that are not set are
 * "". */
typedef struct {
    bool is_on; /* at least one listen URL uses TLS */
    char *certificate, *key;
    bool is_auto; /* the certificate and key are generated at the first start */
    uint64_t validity_years;
    bool verifies; /* incoming connections must present a trusted certificate */
    char *ca, *revoked, *allowed_names;
    int version_min, version_max; /* 12 or 13; 0 = OpenSSL's default */
    char *cipher_suites;
    char *allowed_cns;
    /* For peers only: */
    /* For outgoing connections; "" = use `certificate` and `key`. */
    char *client_certificate, *client_key;
    bool checks_origin; /* a certificate must match the connection's source address */
} tls_options_t;

/* The settings of --join. */
typedef struct {
    urls_t founders; /* one peer URL for each founder, sorted; empty without --join */
    char **names;    /* for each of them, the NAME in its entry, or "" */
    /* --bootstrap-expect if `founders` is one DNS name for all of them, and otherwise 0. */
    uint32_t expected;
    /* With `expected`: a peer URL for each address that this name had at startup, except for this member's own. Set by
     * own_address_apply. */
    urls_t other_hosts;
    bool is_founder; /* this member is one of them; set by own_address_apply */
    bool advertise_client_is_given;
    bool never_votes; /* --replica */
    bool is_open;     /* --allow-open-join: peer connections are not authenticated */
} join_options_t;

#define REPLICA_IS_FOUNDER                                                                         \
    "--replica is set, but --join lists this member as a founder, and founders vote"

/* The settings for authentication tokens and password hashing. */
typedef struct {
    char *sign_method;             /* NULL for simple tokens */
    char *secret_key, *public_key; /* paths; NULL if not set */
    uint64_t signed_ttl_us, simple_ttl_us;
    unsigned bcrypt_cost;
} auth_options_t;

typedef struct {
    options_action_t action;
    char *restore_file;   /* for OPTIONS_RESTORE */
    char *restore_at;     /* likewise; NULL for the latest moment */
    bool keeps_revision;  /* likewise */
    char *snapshot_dir;   /* for OPTIONS_RECOVER; NULL for the data directory */
    bool skips_snapshot;  /* likewise */
    char host_name[256];  /* an input of options_parse: with --join, the default of --name */
    option_note_t *notes; /* in order; with exit code 1, the last one is the error */
    size_t note_count, note_capacity;
    char *file; /* the configuration file, or NULL */
    option_place_t places[FLAG_COUNT];
    char *refuses_new; /* if not NULL, why these settings cannot bootstrap a new member */

    char *name;
    char *data_dir;
    char *wal_dir;                                     /* NULL = inside the data directory */
    uint64_t snapshot_count, snapshot_catchup_entries; /* never 0 */
    uint32_t heartbeat_ms, election_ms;
    leader_priority_t leader_priority;

    urls_t listen_peer, listen_client, listen_metrics;
    urls_t listen_client_http; /* if empty, listen_client also serves HTTP */
    char *secret_path;         /* NULL without --secret, and then the next two are empty */
    credentials_file_t secret;
    char *extra_names; /* comma-separated */
    tls_options_t client_tls, peer_tls;
    /* --client-cert-auth is set outside the configuration file, which replaces that setting. */
    bool file_hides_cert_auth;
    auth_options_t auth;
    bool allows_passwords; /* --allow-password-login */
    bool client_cert_auth; /* --client-cert-auth: a client's certificate names its user */
    urls_t advertise_peer, advertise_client;
    /* Optional for a member that has data, since it knows its URLs from the cluster configuration. */
    bool advertise_peer_is_given;
    /* The ZeroMQ addresses, as tcp:// and ipc:// URLs. An empty list disables the socket. "Derived" means that the
     * address is the default computed from listen_client. */
    urls_t listen_native, listen_publish, advertise_publish;
    bool native_is_derived, publish_is_derived;
    bool allows_open; /* QUORAL_ALLOW_OPEN_MEMBER */
    uint64_t native_progress_us;
    char *initial_cluster, *initial_cluster_token;
    char *discovery_srv, *discovery_srv_name; /* "" if not set */
    bool has_initial_cluster;                 /* --initial-cluster was given */
    bool join_existing;                       /* --initial-cluster-state=existing */
    bool force_new_cluster;
    join_options_t join;
    bool pre_vote, tick_advance;
    uint64_t max_level; /* --max-feature-level; 0 = no limit */
    bool strict_reconfig;
    size_t max_learners;

    size_t max_txn_ops, max_request_bytes;
    size_t max_response_bytes; /* 0 until options_load has derived it from the memory limit */
    bool
        derives_response_bytes; /* the flag was 0, so it does not limit responses that are streamed */
    size_t memory_bytes;        /* --memory-budget-bytes; 0 = not given */
    size_t budget_bytes;        /* at startup; 0 until options_load has derived it */
    size_t part_bytes;          /* of responses; only the simulator sets it */
    unsigned gateways;          /* for gRPC and HTTP; 0 until options_load has derived it */
    uint32_t max_concurrent_streams;
    uint64_t keepalive_min_us, keepalive_interval_us, keepalive_timeout_us; /* 0 = off */
    bool socket_reuse_port;

    uint64_t compaction_batch_limit, compaction_sleep_us; /* never 0 */
    /* Automatic compaction keeps this much history. At most one of the next two is set; 0 = not set. */
    uint64_t history_ms;
    int64_t history_revisions;
    bool compacts_when_full;
    uint64_t corrupt_check_us;      /* the interval of the periodic corruption check; 0 = off */
    uint64_t compact_hash_check_us; /* the interval of the check after compactions; 0 = off */
    bool initial_corrupt_check;     /* also check before this member serves clients */
    uint32_t gates;                 /* --feature-gates, in the form of gates_values */
    bool sets_checkpoint_gate;      /* LeaseCheckpoint is given, as true or as false */
    bool keeps_checkpoints; /* it is true, so snapshots, restores and recoveries keep them */
    char *backup_dir;       /* NULL disables scheduled backups */
    uint64_t backup_interval_us;
    size_t backup_keep;  /* 0 = keep all */
    int64_t quota_bytes; /* 0 = the default quota, if one applies; negative = none */
    uint64_t progress_notify_us;
    uint64_t warning_apply_us, warning_unary_request_us;

    urls_t listen_dns; /* host:port texts; empty = no DNS server */
    char *dns_zone;
    uint32_t dns_ttl_s;
    bool dns_without_login;

    char *peer_curve_secret_key, *peer_curve_allowed_keys; /* both NULL without CURVE */
    char *native_curve_secret_key, *native_curve_allowed_keys;

    char *cors, *host_whitelist; /* comma-separated; see net/http/http_access.h */
    char *known_hosts;           /* the hosts of advertise_client */
    bool json_gateway;
    bool enable_pprof;
    console_mode_t console;
    bool metrics_extensive;
    bool unsafe_no_fsync;
    bool disable_speedups;
    log_options_t log;
} options_t;

/* Reads a whole file of at most LIMIT_CONFIG_FILE_BYTES into *content. Returns NULL, or an error that the caller
 * frees. */
typedef char *(*options_read_t)(const char *path, buf_t *content);

/* Parses and checks the configuration. `environment` is a NULL-terminated array of "NAME=value". `self` must be zeroed
 * apart from `host_name`, and needs options_deinit whatever the result. Returns:
 * - 0 on success. The caller performs self->action.
 * - 1 on an error that the last note describes.
 * - 2 on a usage error. The caller prints *message to stderr and frees it. In the other cases *message is NULL. */
int options_parse(int argc, char *const *argv, char *const *environment, options_read_t read_file,
                  options_t *self, char **message) __attribute__((warn_unused_result));
void options_deinit(options_t *self);
void options_note(options_t *self, log_level_t level, const char *text, const log_field_t *fields);
/* Replaces the advertised URLs with copies of these. */
void options_set_advertised(options_t *self, const urls_t *peer, const urls_t *client);

/* Returns `refuses_new`, which must be set, as an error that the caller frees. */
char *options_explain_refusal(const options_t *self);
/* Computes the cluster that this member bootstraps or joins, from --initial-cluster. It applies only to a new data
 * directory. Returns NULL, or an error that the caller frees. Call bootstrap_deinit in either case. If `names` is NULL,
 * host names are compared as text. */
char *options_bootstrap(const options_t *self, const host_lookup_t *names, bootstrap_t *out)
    __attribute__((warn_unused_result));
