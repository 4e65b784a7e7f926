/* flag_table: every command-line flag of the API's server (3.7), with what this program makes of it.
 * The one place that knows names, types, defaults and help; docs/reference/configuration.md is generated from it
 * by tests/tidy/reference.py. Pure.
 *
 * X(id, "name", type, "default", support, section, in_file, "detail", "help")
 *
 * support: ON     works
 *          LATER  bootstraps through a discovery service, which is missing: only a member that has data starts with it
 *          INERT  tunes something that does not exist here or is off: accepted with a warning; detail says why
 *          RULE   has a rule of its own in options_check.c
 * in_file: whether a configuration file may hold it under its own name (else it is nested, or unknown
 *          to files, as with etcd) */
#pragma once

/* clang-format off */
#define FLAG_TABLE(X) \
    X(NAME, "name", STRING, "default", ON, MEMBER, true, "", "Human-readable name for this member.") \
    X(DATA_DIR, "data-dir", STRING, "", ON, MEMBER, true, "", "Path to the data directory. Defaults to NAME.etcd.") \
    X(WAL_DIR, "wal-dir", STRING, "", ON, MEMBER, true, "", "Path to a separate directory for the write-ahead log.") \
    X(SNAPSHOT_COUNT, "snapshot-count", UINT, "10000", ON, MEMBER, true, "", "Minimum number of log entries between forced flushes of the store.") \
    X(SNAPSHOT_CATCHUP, "snapshot-catchup-entries", UINT, "5000", ON, MEMBER, true, "", "Number of entries by which a follower may lag before it gets a snapshot.") \
    X(HEARTBEAT, "heartbeat-interval", UINT, "100", ON, MEMBER, true, "", "Milliseconds between the leader's heartbeats.") \
    X(ELECTION, "election-timeout", UINT, "1000", ON, MEMBER, true, "", "Milliseconds without a leader before an election: at least five heartbeat intervals, and at most 50000.") \
    X(TICK_ADVANCE, "initial-election-tick-advance", BOOL, "true", ON, MEMBER, true, "", "Start an election early if no leader is found after startup.") \
    X(LEADER_PRIORITY, "leader-priority", UINT, "1", ON, MEMBER, true, "", "Preference for this member as leader, from 0 to 100. The leader hands over to a healthy voter with a higher priority.") \
    X(LISTEN_PEER, "listen-peer-urls", URLS, "http://localhost:2380", RULE, MEMBER, true, "", "URLs to listen on for the other members.") \
    X(LISTEN_CLIENT, "listen-client-urls", URLS, "http://localhost:2379", RULE, MEMBER, true, "", "URLs to listen on for gRPC and HTTP clients. Without --join or --secret, also pass --advertise-client-urls.") \
    X(LISTEN_NATIVE, "listen-native-urls", STRING, "", RULE, MEMBER, true, "", "URLs (tcp:// or ipc://) for ZeroMQ requests, or 'none'. Defaults to the first client URL's port + 2, on loopback if the member has only etcd's flags.") \
    X(LISTEN_PUBLISH, "listen-publish-urls", STRING, "", RULE, MEMBER, true, "", "URLs (tcp:// or ipc://) for ZeroMQ subscribers, or 'none'. Defaults to the first client URL's port + 3, on loopback if the member has only etcd's flags.") \
    X(ADVERTISE_PUBLISH, "advertise-publish-urls", STRING, "", RULE, MEMBER, true, "", "List of publish URLs to advertise to ZeroMQ clients. By default they use the host of their request connection.") \
    X(NATIVE_PROGRESS, "native-progress-interval", DURATION, "1s", RULE, MEMBER, true, "", "Interval between progress notifications to ZeroMQ subscribers, from 10ms to 1h.") \
    X(LISTEN_CLIENT_HTTP, "listen-client-http-urls", URLS, "", RULE, MEMBER, true, "", "Separate URLs for HTTP clients; --listen-client-urls then serves only gRPC.") \
    X(MAX_SNAPSHOTS, "max-snapshots", UINT, "5", INERT, MEMBER, true, "no snapshot files are kept", "Maximum number of snapshot files to retain.") \
    X(MAX_WALS, "max-wals", UINT, "5", INERT, MEMBER, true, "WAL files are deleted as soon as the store no longer needs them", "Maximum number of WAL files to retain.") \
    X(MEMORY_MLOCK, "memory-mlock", BOOL, "false", INERT, MEMBER, true, "the store is LevelDB, not bbolt; to prevent swapping, set MemorySwapMax=0 in the systemd unit", "Keep all memory of the process in RAM.") \
    X(QUOTA, "quota-backend-bytes", INT, "0", ON, MEMBER, true, "", "Storage quota in bytes, above which writes are rejected (0 for 2 GiB, negative for no quota).") \
    X(FREELIST, "backend-bbolt-freelist-type", STRING, "map", INERT, MEMBER, true, "the store is LevelDB, not bbolt", "Freelist type of bbolt.") \
    X(BATCH_INTERVAL, "backend-batch-interval", DURATION, "0", INERT, MEMBER, true, "the store is LevelDB, not bbolt", "Maximum time before bbolt commits.") \
    X(BATCH_LIMIT, "backend-batch-limit", INT, "0", INERT, MEMBER, true, "the store is LevelDB, not bbolt", "Maximum number of operations before bbolt commits.") \
    X(MAX_TXN_OPS, "max-txn-ops", UINT, "128", ON, MEMBER, true, "", "Maximum operations in a transaction, up to 100000.") \
    X(MAX_REQUEST_BYTES, "max-request-bytes", UINT, "1572864", ON, MEMBER, true, "", "Maximum request size, up to 32 MiB.") \
    X(MEMORY_BUDGET, "memory-budget-bytes", UINT, "0", ON, MEMBER, true, "", "Memory that the member may use, at least 128 MiB; 0 takes the limit of its cgroup or ulimit -d, or else half of the machine's memory.") \
    X(MAX_RESPONSE_BYTES, "max-response-bytes", UINT, "0", ON, MEMBER, true, "", "Maximum size of a write's response, and of one revision's unfragmented watch events, up to 1 GiB. 0 derives it from the available memory, and does not limit streamed responses.") \
    X(GATEWAYS, "gateways", UINT, "0", ON, MEMBER, true, "", "Number of threads that serve gRPC and HTTP clients, at most 16; 0 uses one for every two available CPU cores, and at most 8.") \
    X(MAX_STREAMS, "max-concurrent-streams", UINT32, "4294967295", ON, MEMBER, true, "", "Maximum concurrent gRPC calls per connection.") \
    X(KEEPALIVE_MIN, "grpc-keepalive-min-time", DURATION, "5s", ON, MEMBER, true, "", "Minimum interval between a client's pings (0 for no minimum).") \
    X(KEEPALIVE_INTERVAL, "grpc-keepalive-interval", DURATION, "2h", ON, MEMBER, true, "", "How often an idle client is pinged (0 to disable).") \
    X(KEEPALIVE_TIMEOUT, "grpc-keepalive-timeout", DURATION, "20s", ON, MEMBER, true, "", "Time to wait for the reply to a ping before closing the connection (0 to disable).") \
    X(REUSE_PORT, "socket-reuse-port", BOOL, "false", ON, MEMBER, false, "", "Set SO_REUSEPORT on listeners.") \
    X(REUSE_ADDRESS, "socket-reuse-address", BOOL, "false", INERT, MEMBER, false, "listeners always set SO_REUSEADDR", "Set SO_REUSEADDR on listeners.") \
    X(GATEWAY, "enable-grpc-gateway", BOOL, "true", ON, MEMBER, true, "", "Serve the API as JSON under \"/v3/\" on the client URLs.") \
    X(RAFT_READ, "raft-read-timeout", DURATION, "5s", INERT, MEMBER, false, "peer connections use ZeroMQ, which has no such timeout", "Read timeout of peer connections.") \
    X(RAFT_WRITE, "raft-write-timeout", DURATION, "5s", INERT, MEMBER, false, "peer connections use ZeroMQ, which has no such timeout", "Write timeout of peer connections.") \
    X(FEATURE_GATES, "feature-gates", GATES, "", RULE, MEMBER, true, "", "Feature gates, as A=true,B=false. CompactHashCheck, InitialCorruptCheck and LeaseCheckpoint take effect.") \
    \
    X(JOIN, "join", STRING, "", RULE, CLUSTERING, true, "", "List of the cluster's founders, each as [NAME=]HOST[:PORT] or as a URL; the same on every member. May be repeated. Members then form, join and repair the cluster automatically.") \
    X(BOOTSTRAP_EXPECT, "bootstrap-expect", UINT, "0", RULE, CLUSTERING, true, "", "Number of founders, if --join is one DNS name for all of them.") \
    X(REPLICA, "replica", BOOL, "false", RULE, CLUSTERING, true, "", "With --join: run as a read replica, which never votes. Not allowed on a founder.") \
    X(OPEN_JOIN, "allow-open-join", BOOL, "false", RULE, CLUSTERING, true, "", "With --join: let any process that can reach the peer port join. Use --secret instead, unless the network is trusted.") \
    X(ADVERTISE_PEER, "initial-advertise-peer-urls", URLS, "http://localhost:2380", ON, CLUSTERING, true, "", "URLs at which the other members reach this one. Without --join, ignored on restarts.") \
    X(INITIAL_CLUSTER, "initial-cluster", STRING, "default=http://localhost:2380", ON, CLUSTERING, true, "", "Without --join: the initial members, as name=url,name=url. Must be identical on every member.") \
    X(CLUSTER_STATE, "initial-cluster-state", CHOICE, "new", ON, CLUSTERING, true, "new,existing", "Without --join: 'new', or 'existing' after 'member add'. Ignored on restarts.") \
    X(CLUSTER_TOKEN, "initial-cluster-token", STRING, "etcd-cluster", ON, CLUSTERING, true, "", "Without --join: distinguishes clusters that use the same URLs.") \
    X(ADVERTISE_CLIENT, "advertise-client-urls", URLS, "http://localhost:2379", ON, CLUSTERING, true, "", "URLs at which clients reach this member.") \
    X(DISCOVERY_TOKEN, "discovery-token", STRING, "", LATER, CLUSTERING, false, "discovery", "Token of the discovery service.") \
    X(DISCOVERY_ENDPOINTS, "discovery-endpoints", STRINGS, "", LATER, CLUSTERING, false, "discovery", "Endpoints of the discovery service.") \
    X(DISCOVERY_DIAL, "discovery-dial-timeout", DURATION, "2s", INERT, CLUSTERING, false, "discovery services are not supported", "Dial timeout for discovery.") \
    X(DISCOVERY_REQUEST, "discovery-request-timeout", DURATION, "5s", INERT, CLUSTERING, false, "discovery services are not supported", "Timeout for discovery requests.") \
    X(DISCOVERY_KA_TIME, "discovery-keepalive-time", DURATION, "2s", INERT, CLUSTERING, false, "discovery services are not supported", "Keepalive time for discovery.") \
    X(DISCOVERY_KA_TIMEOUT, "discovery-keepalive-timeout", DURATION, "6s", INERT, CLUSTERING, false, "discovery services are not supported", "Keepalive timeout for discovery.") \
    X(DISCOVERY_INSECURE, "discovery-insecure-transport", BOOL, "true", INERT, CLUSTERING, false, "discovery services are not supported", "Discovery without transport security.") \
    X(DISCOVERY_SKIP, "discovery-insecure-skip-tls-verify", BOOL, "false", INERT, CLUSTERING, false, "discovery services are not supported", "Discovery without verifying certificates.") \
    X(DISCOVERY_CERT, "discovery-cert", STRING, "", INERT, CLUSTERING, false, "discovery services are not supported", "Certificate for discovery.") \
    X(DISCOVERY_KEY, "discovery-key", STRING, "", INERT, CLUSTERING, false, "discovery services are not supported", "Key for discovery.") \
    X(DISCOVERY_CACERT, "discovery-cacert", STRING, "", INERT, CLUSTERING, false, "discovery services are not supported", "CA bundle for discovery.") \
    X(DISCOVERY_USER, "discovery-user", STRING, "", INERT, CLUSTERING, false, "discovery services are not supported", "User for discovery.") \
    X(DISCOVERY_PASSWORD, "discovery-password", STRING, "", INERT, CLUSTERING, false, "discovery services are not supported", "Password for discovery.") \
    X(DISCOVERY_FALLBACK, "discovery-fallback", CHOICE, "exit", RULE, CLUSTERING, false, "exit,proxy", "What to do when discovery fails; only 'exit'.") \
    X(DISCOVERY_SRV, "discovery-srv", STRING, "", RULE, CLUSTERING, true, "", "Domain whose SRV records, _etcd-server-ssl._tcp (https) and _etcd-server._tcp (http), replace --initial-cluster. Peer certificates must contain the record's target.") \
    X(DISCOVERY_SRV_NAME, "discovery-srv-name", STRING, "", RULE, CLUSTERING, true, "", "Suffix for the SRV names: 'prod' looks up _etcd-server-prod._tcp.") \
    X(MAX_LEVEL, "max-feature-level", UINT, "0", RULE, CLUSTERING, true, "", "Hold the cluster's feature level, so that an upgrade can be rolled back. At least 12 (0 for no limit).") \
    X(STRICT_RECONFIG, "strict-reconfig-check", BOOL, "true", ON, CLUSTERING, true, "", "Reject reconfiguration requests that would cause quorum loss.") \
    X(PRE_VOTE, "pre-vote", BOOL, "true", ON, CLUSTERING, true, "", "Check that an election can be won before increasing the term (Raft pre-vote).") \
    X(COMPACTION_RETENTION, "auto-compaction-retention", STRING, "0", RULE, CLUSTERING, true, "", "History that automatic compaction keeps, as a duration or a number (0 to disable). The leader's setting applies.") \
    X(COMPACT_WHEN_FULL, "compact-when-full", BOOL, "false", ON, CLUSTERING, true, "", "Compact the oldest history when the store is 90% full, whatever its age. With a retention, a minority's disks do not count. On by default in the image and the systemd service, unless a retention is set.") \
    X(COMPACTION_MODE, "auto-compaction-mode", STRING, "periodic", RULE, CLUSTERING, true, "", "Unit of --auto-compaction-retention: periodic (hours) or revision. Do not combine revision with a duration.") \
    X(V2_DEPRECATION, "v2-deprecation", CHOICE, "write-only", RULE, CLUSTERING, true, "write-only,write-only-skip-check,write-only-drop-data,gone", "Deprecated; the value is ignored.") \
    \
    X(SECRET, "secret", STRING, "", RULE, SECURITY, true, "", "Path to the cluster secret from 'quoralutl init'; the same on every member. It encrypts and authenticates the client, peer and ZeroMQ ports.") \
    X(EXTRA_NAMES, "extra-names", STRINGS, "", RULE, SECURITY, true, "", "With --secret: up to 64 more DNS names, wildcards or IP addresses for this member's certificate, such as a load balancer's.") \
    X(PASSWORD_LOGIN, "allow-password-login", BOOL, "false", RULE, SECURITY, true, "", "With --secret: let gRPC and HTTP clients without a certificate log in with a password. Until then, they get only health checks.") \
    X(CERT_FILE, "cert-file", STRING, "", RULE, SECURITY, false, "", "Certificate for the client port, followed by any intermediates.") \
    X(KEY_FILE, "key-file", STRING, "", RULE, SECURITY, false, "", "Unencrypted private key for --cert-file.") \
    X(CLIENT_CERT_AUTH, "client-cert-auth", BOOL, "false", RULE, SECURITY, false, "", "Require client certificates. Without --trusted-ca-file, the system's CAs are trusted.") \
    X(CLIENT_CERT_FILE, "client-cert-file", STRING, "", INERT, SECURITY, false, "a member does not connect to itself as a client", "Path to an explicit client TLS cert file.") \
    X(CLIENT_KEY_FILE, "client-key-file", STRING, "", INERT, SECURITY, false, "a member does not connect to itself as a client", "Path to an explicit client TLS key file.") \
    X(CLIENT_CRL_FILE, "client-crl-file", STRING, "", RULE, SECURITY, false, "", "Revocation list for client certificates (PEM or DER).") \
    X(CLIENT_HOSTNAME, "client-cert-allowed-hostname", STRINGS, "", RULE, SECURITY, false, "", "Hosts, one of which a client certificate must name.") \
    X(CLIENT_ALLOWED_CN, "client-cert-allowed-cn", STRINGS, "", RULE, SECURITY, false, "", "Common names allowed for clients.") \
    X(TRUSTED_CA_FILE, "trusted-ca-file", STRING, "", RULE, SECURITY, false, "", "Require client certificates signed by one of these CAs.") \
    X(AUTO_TLS, "auto-tls", BOOL, "false", RULE, SECURITY, false, "", "Generate a self-signed certificate if --cert-file is not set.") \
    X(PEER_CERT_FILE, "peer-cert-file", STRING, "", RULE, SECURITY, false, "", "Certificate for peer connections.") \
    X(PEER_KEY_FILE, "peer-key-file", STRING, "", RULE, SECURITY, false, "", "Private key for --peer-cert-file.") \
    X(PEER_CERT_AUTH, "peer-client-cert-auth", BOOL, "false", RULE, SECURITY, false, "", "Like --client-cert-auth, for peers.") \
    X(PEER_CLIENT_CERT, "peer-client-cert-file", STRING, "", RULE, SECURITY, false, "", "Separate certificate for outgoing peer connections.") \
    X(PEER_CLIENT_KEY, "peer-client-key-file", STRING, "", RULE, SECURITY, false, "", "Private key for --peer-client-cert-file.") \
    X(PEER_CA_FILE, "peer-trusted-ca-file", STRING, "", RULE, SECURITY, false, "", "Like --trusted-ca-file, for peers.") \
    X(PEER_ALLOWED_CN, "peer-cert-allowed-cn", STRINGS, "", RULE, SECURITY, false, "", "Common names allowed for peers.") \
    X(PEER_HOSTNAME, "peer-cert-allowed-hostname", STRINGS, "", RULE, SECURITY, false, "", "Like --client-cert-allowed-hostname, for peers.") \
    X(PEER_AUTO_TLS, "peer-auto-tls", BOOL, "false", RULE, SECURITY, false, "", "Generate a self-signed peer certificate, which peers cannot verify.") \
    X(CERT_VALIDITY, "self-signed-cert-validity", UINT, "1", RULE, SECURITY, true, "", "Validity of generated certificates, in years.") \
    X(PEER_CRL_FILE, "peer-crl-file", STRING, "", RULE, SECURITY, false, "", "Revocation list for peer certificates.") \
    X(PEER_SKIP_SAN, "peer-skip-client-san-verification", BOOL, "false", RULE, SECURITY, false, "", "Let peers connect from addresses that are not in their certificates.") \
    X(PEER_CURVE_SECRET, "peer-curve-secret-key", STRING, "", RULE, SECURITY, true, "", "Path to this member's CURVE secret key file. All peer connections must then use CURVE.") \
    X(PEER_CURVE_ALLOWED, "peer-curve-allowed-keys", STRING, "", RULE, SECURITY, true, "", "Path to a directory with the CURVE public key files of all members; reloaded when it changes.") \
    X(NATIVE_CURVE_SECRET, "native-curve-secret-key", STRING, "", RULE, SECURITY, true, "", "Path to the server's CURVE secret key file for ZeroMQ clients. All ZeroMQ clients must then use CURVE.") \
    X(NATIVE_CURVE_ALLOWED, "native-curve-allowed-keys", STRING, "", RULE, SECURITY, true, "", "Path to a directory with the CURVE public key files of ZeroMQ clients, or to a file that lists their keys; reloaded when it changes.") \
    X(CIPHER_SUITES, "cipher-suites", STRINGS, "", RULE, SECURITY, true, "", "List of TLS 1.2 cipher suites, such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256.") \
    X(TLS_MIN, "tls-min-version", STRING, "TLS1.2", RULE, SECURITY, true, "", "Minimum TLS version: TLS1.2, TLS1.3.") \
    X(TLS_MAX, "tls-max-version", STRING, "", RULE, SECURITY, true, "", "Maximum TLS version: TLS1.2, TLS1.3.") \
    X(CORS, "cors", STRING, "", RULE, SECURITY, true, "", "List of other origins whose web pages may send requests (* means all).") \
    X(HOST_WHITELIST, "host-whitelist", STRINGS, "*", ON, SECURITY, true, "", "List of host names accepted in HTTP requests without TLS (* means all).") \
    \
    X(AUTH_TOKEN, "auth-token", STRING, "simple", RULE, AUTH, true, "", "Token type: simple, or jwt,sign-method=METHOD,priv-key=FILE,pub-key=FILE,ttl=5m. METHOD is a JWT algorithm, such as RS256 or EdDSA. Keys are PEM files, but for HMAC, priv-key holds the shared secret. With only pub-key, the member cannot issue tokens.") \
    X(BCRYPT_COST, "bcrypt-cost", UINT, "10", RULE, AUTH, true, "", "Cost factor for hashing passwords, 4 to 31. Each step doubles the time.") \
    X(AUTH_TTL, "auth-token-ttl", UINT, "300", RULE, AUTH, true, "", "Lifetime of a simple token after its last use, in seconds.") \
    \
    X(PPROF, "enable-pprof", BOOL, "false", ON, MONITORING, true, "", "Serve live diagnostics under \"/debug/\" on the client URLs.") \
    X(CONSOLE, "console", CHOICE, "true", ON, MONITORING, true, "true,write,false", "Web console at / on the client URLs: true (read-only until a user logs in), write (also allows writes while authentication is disabled) or false (disabled).") \
    X(METRICS, "metrics", STRING, "basic", RULE, MONITORING, true, "", "Level of detail of metrics: basic, or extensive to add a histogram of RPC handling times.") \
    X(LISTEN_METRICS, "listen-metrics-urls", URLS, "", RULE, MONITORING, true, "", "List of additional URLs that serve only metrics and health checks.") \
    \
    X(LOGGER, "logger", STRING, "zap", RULE, LOGGING, true, "", "Logger type; only 'zap' (structured logging) is supported.") \
    X(LOG_OUTPUTS, "log-outputs", STRINGS, "default", RULE, LOGGING, true, "", "List of log destinations: stdout, stderr (the default) and file paths.") \
    X(LOG_LEVEL, "log-level", LEVEL, "info", RULE, LOGGING, true, "debug,info,warn,warning,error,dpanic,panic,fatal", "Log level: debug, info, warn, error, panic, or fatal.") \
    X(LOG_FORMAT, "log-format", STRING, "json", RULE, LOGGING, true, "", "Log format: json or console.") \
    X(LOG_ROTATION, "enable-log-rotation", BOOL, "false", RULE, LOGGING, true, "", "Rotate the log file; --log-outputs must contain exactly one file.") \
    X(LOG_ROTATION_JSON, "log-rotation-config-json", STRING, "{\"maxsize\": 100, \"maxage\": 0, \"maxbackups\": 0, \"localtime\": false, \"compress\": false}", RULE, LOGGING, true, "", "Log rotation settings: maxsize (MiB), maxage (days), maxbackups (0 keeps all), localtime (in file names) and compress (gzip).") \
    X(WARN_UNARY, "warning-unary-request-duration", DURATION, "300ms", ON, LOGGING, true, "", "Log a warning for unary requests that take longer than this.") \
    \
    X(TRACING, "enable-distributed-tracing", BOOL, "false", INERT, TRACING, true, "distributed tracing is not supported", "Enable distributed tracing.") \
    X(TRACING_ADDRESS, "distributed-tracing-address", STRING, "localhost:4317", INERT, TRACING, true, "distributed tracing is off", "Address of the collector.") \
    X(TRACING_SERVICE, "distributed-tracing-service-name", STRING, "etcd", INERT, TRACING, true, "distributed tracing is off", "Service name.") \
    X(TRACING_INSTANCE, "distributed-tracing-instance-id", STRING, "", INERT, TRACING, true, "distributed tracing is off", "Instance ID.") \
    X(TRACING_RATE, "distributed-tracing-sampling-rate", INT, "0", INERT, TRACING, true, "distributed tracing is off", "Samples per million spans.") \
    \
    X(CORRUPT_CHECK, "corrupt-check-time", DURATION, "0s", RULE, FEATURES, true, "", "Interval between consistency checks, in which the leader compares the data of all members (0 to disable).") \
    X(COMPACT_HASH, "compact-hash-check-time", DURATION, "1m", RULE, FEATURES, true, "", "Interval between consistency checks after compactions; requires --feature-gates=CompactHashCheck=true.") \
    X(COMPACTION_BATCH, "compaction-batch-limit", INT, "1000", ON, FEATURES, true, "", "Maximum number of revisions deleted in one compaction batch (0 for the default).") \
    X(COMPACTION_SLEEP, "compaction-sleep-interval", DURATION, "10ms", ON, FEATURES, true, "", "Pause between compaction batches (0 for the default).") \
    X(WATCH_PROGRESS, "watch-progress-notify-interval", DURATION, "10m", ON, FEATURES, true, "", "Interval between progress notifications to idle watches, at least 100ms.") \
    X(WARN_APPLY, "warning-apply-duration", DURATION, "100ms", ON, FEATURES, true, "", "Log a warning and count a slow apply when applying entries takes longer than this.") \
    X(BOOT_DEFRAG, "bootstrap-defrag-threshold-megabytes", UINT, "0", INERT, FEATURES, true, "LevelDB needs no defragmentation", "Defragment at startup if this many megabytes would be freed.") \
    X(LISTEN_DNS, "listen-dns", STRING, "", RULE, FEATURES, true, "", "List of host:port addresses to answer DNS queries for services on, over UDP and TCP (empty to disable).") \
    X(DNS_ZONE, "dns-zone", STRING, "quoral", RULE, FEATURES, true, "", "DNS zone for services, which resolve as NAME.service.ZONE.") \
    X(DNS_TTL, "dns-ttl", DURATION, "5s", RULE, FEATURES, true, "", "TTL of DNS records, in whole seconds, up to 24h.") \
    X(DNS_OPEN, "dns-without-login", BOOL, "false", ON, FEATURES, true, "", "Answer DNS queries even when authentication is enabled. Anyone who can reach the address can then see all services.") \
    X(BACKUP_DIR, "backup-dir", STRING, "", RULE, FEATURES, true, "", "Path to an existing directory for scheduled backups, preferably on another disk (empty to disable).") \
    X(BACKUP_INTERVAL, "backup-interval", DURATION, "24h", RULE, FEATURES, true, "", "Interval between scheduled backups.") \
    X(BACKUP_KEEP, "backup-keep", UINT, "7", RULE, FEATURES, true, "", "Number of scheduled backups to keep (0 to keep all).") \
    X(DISABLE_SPEEDUPS, "disable-speedups", BOOL, "false", ON, FEATURES, true, "", "Do not pin threads to cores, and do not cache getpid() and poll() for libzmq.") \
    X(MAX_LEARNERS, "max-learners", INT, "1", ON, FEATURES, true, "", "Maximum number of learners in the cluster.") \
    X(DOWNGRADE_CHECK, "downgrade-check-time", DURATION, "5s", INERT, FEATURES, true, "the Downgrade API is not supported", "Interval between downgrade status checks.") \
    \
    X(FORCE_NEW, "force-new-cluster", BOOL, "false", ON, UNSAFE, true, "", "Remove all other members and run as a one-member cluster with the existing data. After quorum loss, prefer 'quorald recover', which also ends locks and raises the revision.") \
    X(NO_FSYNC, "unsafe-no-fsync", BOOL, "false", ON, UNSAFE, true, "", "Disable fsync. A power failure can lose acknowledged writes.") \
    \
    X(CONFIG_FILE, "config-file", STRING, "", ON, PROGRAM, false, "", "Path to the configuration file; other flags and the environment are then ignored.") \
    X(CHECK_CONFIG, "check-config", BOOL, "false", ON, PROGRAM, false, "", "Check the settings and the files that they name, and exit.") \
    X(VERSION, "version", BOOL, "false", ON, PROGRAM, false, "", "Print the version and exit.") \
    X(PRINT_WIRING, "print-wiring", BOOL, "false", ON, PROGRAM, false, "", "Print the actors and their connections in Graphviz format and exit.") \
    X(HEALTH, "health", BOOL, "false", ON, PROGRAM, false, "", "Check the health of the member in this container and exit.")
/* clang-format on */
