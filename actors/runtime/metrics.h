/* metrics: counters, gauges and histograms of one actor. Pure.
 * Each actor has a block of its own and is the only writer; the gateway reads all blocks with
 * relaxed loads and adds them up, so nobody waits for anybody. Names are etcd's;
 * docs/reference/metrics.md says what is measured. A metric is a line in one of the two lists. */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* X(id, type, "name", "labels or empty", "help"). Lines of one name stand together.
 * COUNTER and GAUGE: the sum over all blocks. RESULT: of a check that runs now and then: 0 = it never
 * ran (not shown), else METRIC_FAILED or METRIC_PASSED (shown as 0 and 1); a failure anywhere counts.
 * TIME: of an actor's clock, shown as seconds since 1970; 0 = never. */
/* clang-format off */
#define METRIC_VALUES(X) \
    X(HAS_LEADER,          GAUGE,   "etcd_server_has_leader", "", "Whether or not a leader exists. 1 is existence, 0 is not.") \
    X(IS_LEADER,           GAUGE,   "etcd_server_is_leader", "", "Whether or not this member is a leader. 1 if is, 0 otherwise.") \
    X(IS_LEARNER,          GAUGE,   "etcd_server_is_learner", "", "Whether or not this member is a learner. 1 if is, 0 otherwise.") \
    X(IS_REPLICA,          GAUGE,   "quoral_is_replica", "", "1 if this member is a read replica, 0 otherwise.") \
    X(VOTERS,              GAUGE,   "quoral_voters", "", "Number of voting members in the cluster, whether or not they are running.") \
    X(VOTERS_TARGET,       GAUGE,   "quoral_voters_target", "", "Number of voting members that the cluster maintains. 0 if it does not use --join.") \
    X(LEADER_CHANGES,      COUNTER, "etcd_server_leader_changes_seen_total", "", "The number of leader changes seen.") \
    X(PROPOSALS_COMMITTED, GAUGE,   "etcd_server_proposals_committed_total", "", "The total number of consensus proposals committed.") \
    X(PROPOSALS_APPLIED,   GAUGE,   "etcd_server_proposals_applied_total", "", "The total number of consensus proposals applied.") \
    X(PROPOSALS_PENDING,   GAUGE,   "etcd_server_proposals_pending", "", "The current number of pending proposals to commit.") \
    X(PROPOSALS_FAILED,    COUNTER, "etcd_server_proposals_failed_total", "", "The total number of failed proposals seen.") \
    X(READ_INDEXES_FAILED, COUNTER, "etcd_server_read_indexes_failed_total", "", "The total number of failed read indexes seen.") \
    X(HEARTBEAT_FAILURES,  COUNTER, "etcd_server_heartbeat_send_failures_total", "", "The total number of leader heartbeat send failures (likely overloaded from slow disk).") \
    X(PROMOTED,            COUNTER, "etcd_server_learner_promote_successes", "", "The total number of successful learner promotions while this member is leader.") \
    X(PROMOTE_NOT_READY,   COUNTER, "etcd_server_learner_promote_failures", "Reason=\"etcdserver: can only promote a learner member which is in sync with leader\"", "The total number of failed learner promotions (likely learner not ready) while this member is leader.") \
    X(PROMOTE_NOT_LEARNER, COUNTER, "etcd_server_learner_promote_failures", "Reason=\"membership: can only promote a learner member\"", "The total number of failed learner promotions (likely learner not ready) while this member is leader.") \
    X(PROMOTE_NOT_FOUND,   COUNTER, "etcd_server_learner_promote_failures", "Reason=\"membership: ID not found\"", "The total number of failed learner promotions (likely learner not ready) while this member is leader.") \
    X(PEER_NONSENSE,       COUNTER, "quoral_peer_nonsense_total", "", "Messages from other members that were dropped because they violate the protocol.") \
    X(READ_INDEXES_SLOW,   COUNTER, "etcd_server_slow_read_indexes_total", "", "Read index requests that timed out, or whose reply arrived after the reads had given up.") \
    X(SLOW_APPLY,          COUNTER, "etcd_server_slow_apply_total", "", "The total number of apply batches that took longer than --warning-apply-duration.") \
    X(SNAPSHOT_APPLYING,   GAUGE,   "etcd_server_snapshot_apply_in_progress_total", "", "1 if the server is applying the incoming snapshot. 0 if none.") \
    X(WAL_BYTES,           GAUGE,   "etcd_disk_wal_write_bytes_total", "", "Total number of bytes written in WAL.") \
    X(DEFRAG_INFLIGHT,     GAUGE,   "etcd_disk_defrag_inflight", "", "Whether or not defrag is active on the member. 1 means active, 0 means not.") \
    X(OPEN_READS,          GAUGE,   "etcd_mvcc_db_open_read_transactions", "", "Store snapshots currently held open by reads.") \
    X(RANGES,              COUNTER, "etcd_mvcc_range_total", "", "Total number of ranges seen by this member.") \
    X(PUTS,                COUNTER, "etcd_mvcc_put_total", "", "Total number of puts seen by this member.") \
    X(DELETES,             COUNTER, "etcd_mvcc_delete_total", "", "Total number of deletes seen by this member.") \
    X(TXNS,                COUNTER, "etcd_mvcc_txn_total", "", "Total number of txns seen by this member.") \
    X(REVISION,            GAUGE,   "etcd_debugging_mvcc_current_revision", "", "The current revision of store.") \
    X(COMPACT_REVISION,    GAUGE,   "etcd_debugging_mvcc_compact_revision", "", "The revision of the last compaction in store.") \
    X(AUTH_REVISION,       GAUGE,   "etcd_debugging_auth_revision", "", "The current auth revision. It starts at 1 and increases with each change to users or roles.") \
    X(KEYS,                GAUGE,   "etcd_debugging_mvcc_keys_total", "", "Total number of keys.") \
    X(DOUBTFUL_KEYS,       GAUGE,   "quoral_doubtful_keys", "", "Keys that may have reappeared after being deleted: docs/internals/data_directory.md.") \
    X(IN_REPAIR,           GAUGE,   "quoral_in_repair", "", "1 while this member has diverged from the majority and is being resynchronized: docs/guides/recovery.md.") \
    X(IN_CONFLICT,         GAUGE,   "quoral_in_conflict", "", "1 while this member serves no data because of a conflict; /readyz gives the cause and the remedy.") \
    X(CONFLICTING_PEERS,   GAUGE,   "quoral_conflicting_peers", "", "The number of other processes that are in conflict with this member's cluster; the overview lists them.") \
    X(JOIN_STALE,          GAUGE,   "quoral_join_stale", "", "1 while this member's --join no longer protects the cluster; the overview shows the list to use: docs/guides/cluster.md.") \
    X(DATA_SET_ASIDE,      GAUGE,   "quoral_data_set_aside", "", "1 while this member keeps the damaged data of its predecessor, and so cannot replace itself again: docs/guides/recovery.md.") \
    X(REPAIRS,             COUNTER, "quoral_repairs_total", "", "Completed resynchronizations of this member after it diverged from the majority.") \
    X(LEADER_PRIORITY,     GAUGE,   "quoral_leader_priority", "", "The --leader-priority of this member.") \
    X(PRIORITY_TRANSFERS,  COUNTER, "quoral_leader_priority_transfers_total", "", "Leadership transfers that this member started because another voter has a higher priority.") \
    X(IS_BEHIND,           GAUGE,   "quoral_server_is_behind", "", "1 while this member is behind the majority: docs/concepts/guarantees.md.") \
    X(SLOW_SYNCS,          GAUGE,   "quoral_slow", "stage=\"sync\"", "1 while this member is persistently slower than the other voters: docs/guides/cluster.md.") \
    X(SLOW_APPLIES,        GAUGE,   "quoral_slow", "stage=\"apply\"", "1 while this member is persistently slower than the other voters: docs/guides/cluster.md.") \
    X(SLOW_UNREADY,        GAUGE,   "quoral_slow_unready", "", "1 while this member fails the not_slow check of /readyz.") \
    X(CHECK_EQUAL,         GAUGE,   "quoral_consistency_check_members", "result=\"equal\"", "Number of other members with each result in the last consistency check that this member ran: docs/guides/recovery.md.") \
    X(CHECK_DIFFERENT,     GAUGE,   "quoral_consistency_check_members", "result=\"different\"", "Number of other members with each result in the last consistency check that this member ran: docs/guides/recovery.md.") \
    X(CHECK_NOT_COMPARED,  GAUGE,   "quoral_consistency_check_members", "result=\"not_compared\"", "Number of other members with each result in the last consistency check that this member ran: docs/guides/recovery.md.") \
    X(BACKUP_LAST,         GAUGE,   "quoral_backup_last_seconds", "", "Start time of this member's newest scheduled backup, in seconds since the Unix epoch. 0 if there is none.") \
    X(BACKUP_COPIED,       GAUGE,   "quoral_backup_copied_seconds", "", "Unix time up to which the continuous backup has reached its destination. 0 if no backup is expected or running, 1 if this member knows of no copy.") \
    X(BACKUP_BYTES,        GAUGE,   "quoral_backup_bytes", "", "Size in bytes of the last scheduled backup since startup.") \
    X(BACKUP_RESULT,       RESULT,  "quoral_backup_result", "", "1 if the last scheduled backup since startup succeeded, 0 if it failed.") \
    X(LOGINS,              COUNTER, "quoral_logins_total", "result=\"accepted\"", "Password logins by result: accepted, failed (wrong password) or refused (too many failed attempts).") \
    X(LOGINS_FAILED,       COUNTER, "quoral_logins_total", "result=\"failed\"", "Password logins by result: accepted, failed (wrong password) or refused (too many failed attempts).") \
    X(LOGINS_REFUSED,      COUNTER, "quoral_logins_total", "result=\"refused\"", "Password logins by result: accepted, failed (wrong password) or refused (too many failed attempts).") \
    X(PUT_BYTES,           GAUGE,   "etcd_debugging_mvcc_total_put_size_in_bytes", "", "Total size in bytes of the keys and values of all puts applied since startup.") \
    X(COMPACTED_ROWS,      COUNTER, "etcd_debugging_mvcc_db_compaction_keys_total", "", "Records removed by compaction.") \
    X(COMPACTION_LAST,     TIME,    "etcd_debugging_mvcc_db_compaction_last", "", "Time when the last compaction finished, in seconds since the Unix epoch. 0 if none has finished since startup.") \
    X(EVENTS,              COUNTER, "etcd_debugging_mvcc_events_total", "", "Events sent to watchers, counted once for each watcher.") \
    X(EVENTS_PENDING,      GAUGE,   "etcd_debugging_mvcc_pending_events_total", "", "Estimated number of events waiting to be sent to watchers.") \
    X(WATCHERS,            GAUGE,   "etcd_debugging_mvcc_watcher_total", "", "Total number of watchers.") \
    X(WATCH_STREAMS,       GAUGE,   "etcd_debugging_mvcc_watch_stream_total", "", "Total number of watch streams.") \
    X(WATCHERS_SLOW,       GAUGE,   "etcd_debugging_mvcc_slow_watcher_total", "", "Total number of unsynced slow watchers.") \
    X(LEASES_GRANTED,      COUNTER, "etcd_debugging_lease_granted_total", "", "The total number of granted leases.") \
    X(LEASES_REVOKED,      COUNTER, "etcd_debugging_lease_revoked_total", "", "The total number of revoked leases.") \
    X(LEASES_RENEWED,      COUNTER, "etcd_debugging_lease_renewed_total", "", "The number of renewed leases seen by the leader.") \
    X(LEASES_EXPIRED,      COUNTER, "etcd_debugging_server_lease_expired_total", "", "The total number of expired leases.") \
    X(LEASE_CHECKPOINTS,   COUNTER, "quoral_lease_checkpoints_total", "", "Lease checkpoints (remaining TTLs) applied by this member.") \
    X(INSTANCES_EXPIRED,   COUNTER, "quoral_service_instances_expired_total", "", "Service instances whose lease expired.") \
    X(SERVICES_EXPIRED,    COUNTER, "quoral_service_mass_expiries_total", "", "Mass expiries of a service's instances, which make them suspects: docs/concepts/services.md.") \
    X(SERVICES_EMPTIED,    COUNTER, "quoral_service_last_expiries_total", "", "Expiries of a service's last instance, unless it was draining or part of a mass expiry.") \
    X(CLIENT_SENT,         COUNTER, "etcd_network_client_grpc_sent_bytes_total", "", "The total number of bytes sent to grpc clients.") \
    X(CLIENT_RECEIVED,     COUNTER, "etcd_network_client_grpc_received_bytes_total", "", "The total number of bytes received from grpc clients.") \
    X(WATCH_RECEIVE_FAILURES, COUNTER, "etcd_network_server_stream_failures_total", "API=\"watch\",Type=\"receive\"", "Streams closed because a message could not be received.") \
    X(LEASE_RECEIVE_FAILURES, COUNTER, "etcd_network_server_stream_failures_total", "API=\"lease-keepalive\",Type=\"receive\"", "Streams closed because a message could not be received.") \
    X(CONNECTIONS,         GAUGE,   "quoral_client_connections", "", "Open gRPC and HTTP client connections.") \
    X(CONNECTIONS_REFUSED, COUNTER, "quoral_client_connections_refused_total", "", "gRPC and HTTP connections closed immediately because of the connection or file descriptor limit.") \
    X(QUEUED_WRITES,       GAUGE,   "quoral_client_queued_requests", "kind=\"write\"", "Requests that are waiting for their client's turn.") \
    X(QUEUED_READS,        GAUGE,   "quoral_client_queued_requests", "kind=\"read\"", "Requests that are waiting for their client's turn.") \
    X(QUEUED_BYTES,        GAUGE,   "quoral_client_queued_bytes", "", "Bytes of the writes that are waiting for their client's turn.") \
    X(THROTTLED,           GAUGE,   "quoral_client_throttled_connections", "", "Connections that flow control has paused because too many of their writes are waiting.") \
    X(OVER_SHARE,          COUNTER, "quoral_client_requests_refused_total", "", "Requests refused because their client exceeded its share of a limit.") \
    X(WRITE_WINDOW,        GAUGE,   "quoral_write_window_bytes", "", "Bytes of writes that this member currently allows between proposal and result.") \
    X(LEASES,              GAUGE,   "quoral_leases", "", "Leases that currently exist.") \
    X(LEASES_FROZEN,       GAUGE,   "quoral_migration_leases_frozen", "", "1 while leases cannot expire. Stop etcd, then run quoralctl migrate --from ETCD --etcd-is-stopped.") \
    X(MEMORY_REQUESTS,     GAUGE,   "quoral_memory_bytes", "use=\"requests\"", "Estimated memory by use. The rest of quoral_memory_used_bytes belongs to connections, leases and libraries.") \
    X(MEMORY_RESPONSES,    GAUGE,   "quoral_memory_bytes", "use=\"responses\"", "Estimated memory by use. The rest of quoral_memory_used_bytes belongs to connections, leases and libraries.") \
    X(MEMORY_WATCHES,      GAUGE,   "quoral_memory_bytes", "use=\"watches\"", "Estimated memory by use. The rest of quoral_memory_used_bytes belongs to connections, leases and libraries.") \
    X(MEMORY_LOG,          GAUGE,   "quoral_memory_bytes", "use=\"log\"", "Estimated memory by use. The rest of quoral_memory_used_bytes belongs to connections, leases and libraries.") \
    X(MEMORY_STORE,        GAUGE,   "quoral_memory_bytes", "use=\"store\"", "Estimated memory by use. The rest of quoral_memory_used_bytes belongs to connections, leases and libraries.") \
    X(MEMORY_REFUSALS,     COUNTER, "quoral_memory_refusals_total", "", "Requests and connections that were refused or ended for lack of memory.") \
    X(READ_MEMORY,         GAUGE,   "quoral_read_memory_bytes", "", "Bytes used or reserved for responses and sorts in progress.") \
    X(READ_MEMORY_WAITING, GAUGE,   "quoral_read_memory_waiting_requests", "", "Requests whose responses are waiting for memory.") \
    X(PROTOCOL_ERRORS,     COUNTER, "quoral_client_protocol_errors_total", "", "Client connections closed because of a protocol error or a flood.") \
    X(TLS_ACCEPTED,        COUNTER, "quoral_client_tls_handshakes_total", "result=\"accepted\"", "TLS handshakes of gRPC and HTTP clients.") \
    X(TLS_REFUSED,         COUNTER, "quoral_client_tls_handshakes_total", "result=\"refused\"", "TLS handshakes of gRPC and HTTP clients.") \
    X(NATIVE_CLIENTS,      GAUGE,   "quoral_native_clients", "", "ZeroMQ clients that have a session.") \
    X(NATIVE_LOST,         COUNTER, "quoral_native_clients_lost_total", "", "ZeroMQ sessions closed because the client timed out, disconnected or stopped reading.") \
    X(NATIVE_CONNECTIONS_REFUSED, COUNTER, "quoral_native_connections_refused_total", "", "Connections to the ZeroMQ request port closed because of a limit on connections, file descriptors or memory, or because the client did not use ZeroMQ.") \
    X(NATIVE_CALLS,        GAUGE,   "quoral_native_calls", "", "ZeroMQ calls in progress.") \
    X(NATIVE_WAITING,      GAUGE,   "quoral_native_requests_waiting", "", "ZeroMQ requests waiting for their turn, or for their client to acknowledge earlier responses.") \
    X(NATIVE_UNACKNOWLEDGED, GAUGE, "quoral_native_unacknowledged_bytes", "", "Response bytes that ZeroMQ clients have not acknowledged.") \
    X(NATIVE_RECEIVED,     COUNTER, "quoral_native_messages_received_total", "", "Messages received from ZeroMQ clients.") \
    X(NATIVE_SENT,         COUNTER, "quoral_native_messages_sent_total", "", "Messages sent to ZeroMQ clients.") \
    X(NATIVE_MALFORMED,    COUNTER, "quoral_native_malformed_total", "", "Messages from ZeroMQ clients that were rejected with a protocol error.") \
    X(PEER_REFUSED,        COUNTER, "quoral_peer_messages_refused_total", "", "Messages from other members that were rejected as misaddressed or invalid.") \
    X(PEER_CONNECTIONS_REFUSED, COUNTER, "quoral_peer_connections_refused_total", "", "Connections to the peer port closed immediately because of the file descriptor limit.") \
    X(PEER_TLS_ACCEPTED,   COUNTER, "quoral_peer_tls_handshakes_total", "result=\"accepted\"", "TLS handshakes of incoming peer connections.") \
    X(PEER_TLS_REFUSED,    COUNTER, "quoral_peer_tls_handshakes_total", "result=\"refused\"", "TLS handshakes of incoming peer connections.") \
    X(CERTIFICATE_CLIENT,  GAUGE,   "quoral_certificate_expires_seconds", "domain=\"client\"", "Expiry time of the member's TLS certificate, in seconds since the Unix epoch. 0 if there is no certificate.") \
    X(CERTIFICATE_PEER,    GAUGE,   "quoral_certificate_expires_seconds", "domain=\"peer\"", "Expiry time of the member's TLS certificate, in seconds since the Unix epoch. 0 if there is no certificate.") \
    X(CERTIFICATE_CLIENT_DUE, GAUGE, "quoral_certificate_renewal_due", "domain=\"client\"", "1 if the certificate should be renewed: during the last fifth of its lifetime, but at most the last 14 days.") \
    X(CERTIFICATE_PEER_DUE, GAUGE,  "quoral_certificate_renewal_due", "domain=\"peer\"", "1 if the certificate should be renewed: during the last fifth of its lifetime, but at most the last 14 days.") \
    X(DISK_FROZEN,         GAUGE,   "quoral_disk_full", "", "1 while this member applies no writes, because its disk is full: docs/guides/capacity.md.") \
    X(WAL_FREE,            GAUGE,   "quoral_wal_segment_free_bytes", "", "Unused bytes in the current segment of the write-ahead log.") \
    X(DISK_LACKING,        GAUGE,   "quoral_disk_needed_bytes", "", "Additional disk space that this member needs to catch up, while quoral_disk_full is 1.") \
    X(STORE_USED,          GAUGE,   "quoral_snapshot_estimated_bytes", "", "Estimated disk space that a follower needs for a snapshot of this member's store.") \
    X(COMPACTION_SUFFICES, GAUGE,   "quoral_compact_when_full_suffices", "", "1 if --compact-when-full is set, and the member does not warn that its store is filling.") \
    X(CREDENTIAL_EXPIRES,  GAUGE,   "quoral_credential_expires_seconds", "", "Earliest expiry time of the credentials that are in use on this member and due for renewal, in seconds since the Unix epoch. 0 if there are none.") \
    X(SECRET_EXPIRES,      GAUGE,   "quoral_secret_expires_seconds", "", "Expiry time of the cluster secret, in seconds since the Unix epoch. 0 without a secret.") \
    X(PEER_HANDSHAKES_FAILED, COUNTER, "quoral_peer_handshakes_failed_total", "", "Peer handshakes that failed because one side does not use CURVE or has the wrong key.") \
    X(NATIVE_HANDSHAKES_FAILED, COUNTER, "quoral_native_handshakes_failed_total", "", "ZeroMQ client handshakes that failed because one side does not use CURVE or has the wrong key.") \
    X(CURVE_PEER_ALLOWED,  COUNTER, "quoral_curve_connections_total", "domain=\"peer\",result=\"allowed\"", "Connections allowed or refused based on their CURVE public key.") \
    X(CURVE_NATIVE_ALLOWED,  COUNTER, "quoral_curve_connections_total", "domain=\"native\",result=\"allowed\"", "Connections allowed or refused based on their CURVE public key.") \
    X(CURVE_PEER_REFUSED,  COUNTER, "quoral_curve_connections_total", "domain=\"peer\",result=\"refused\"", "Connections allowed or refused based on their CURVE public key.") \
    X(CURVE_NATIVE_REFUSED,  COUNTER, "quoral_curve_connections_total", "domain=\"native\",result=\"refused\"", "Connections allowed or refused based on their CURVE public key.") \
    X(CURVE_PEER_KEYS,     GAUGE,   "quoral_curve_allowed_keys", "domain=\"peer\"", "CURVE public keys currently allowed.") \
    X(CURVE_NATIVE_KEYS,     GAUGE,   "quoral_curve_allowed_keys", "domain=\"native\"", "CURVE public keys currently allowed.") \
    X(CURVE_PEER_SKIPPED,  GAUGE,   "quoral_curve_skipped_files", "domain=\"peer\"", "Allowed-key files that are skipped because they are invalid, duplicates or contain a secret key.") \
    X(CURVE_NATIVE_SKIPPED,  GAUGE,   "quoral_curve_skipped_files", "domain=\"native\"", "Allowed-key files that are skipped because they are invalid, duplicates or contain a secret key.") \
    X(CURVE_PEER_REVOKED,  COUNTER, "quoral_curve_revoked_keys_total", "domain=\"peer\"", "CURVE public keys removed from the allowed keys.") \
    X(CURVE_NATIVE_REVOKED,  COUNTER, "quoral_curve_revoked_keys_total", "domain=\"native\"", "CURVE public keys removed from the allowed keys.") \
    X(PEER_DROPPED,        COUNTER, "quoral_peer_messages_dropped_total", "", "Peer messages dropped because the member is unknown or unreachable, or an internal queue is full.") \
    X(NATIVE_SUBSCRIBERS,  GAUGE,   "quoral_native_subscribers", "", "Connections to the ZeroMQ publish port.") \
    X(NATIVE_SUBSCRIBERS_REFUSED, COUNTER, "quoral_native_subscribers_refused_total", "", "Connections to the ZeroMQ publish port closed because of a limit on connections, subscriptions or memory, or because the client is not a ZMTP 3 subscriber.") \
    X(NATIVE_DROPPED,      COUNTER, "quoral_native_publications_dropped_total", "", "Messages dropped for slow subscribers, counted once for each subscriber.") \
    X(NATIVE_REGISTRATIONS, GAUGE,  "quoral_native_registrations", "", "Registered subscriptions, which receive positions and progress notifications.") \
    X(NATIVE_REGISTERED,   COUNTER, "quoral_native_registrations_total", "", "Subscriptions registered since startup.") \
    X(NATIVE_REGISTRATIONS_REFUSED, COUNTER, "quoral_native_registrations_refused_total", "", "Subscriptions not registered because they are malformed, exceed a limit or lack read permission.") \
    X(NATIVE_PUBLISHED,    COUNTER, "quoral_native_events_published_total", "", "Events published to ZeroMQ subscribers.") \
    X(NATIVE_OMITTED,      COUNTER, "quoral_native_events_omitted_total", "", "Events published without their change because the change is too large.") \
    X(NATIVE_SKIPPED,      COUNTER, "quoral_native_events_skipped_total", "", "Events not published because their revision is too large. Subscribers fetch them from history.") \
    X(NATIVE_MARKS,        COUNTER, "quoral_native_marks_total", "", "Progress notifications published to ZeroMQ subscribers.") \
    X(NATIVE_SNAPSHOTS,    COUNTER, "quoral_native_snapshots_total", "", "Snapshots started for watch caches.") \
    X(NATIVE_REPAIRS,      COUNTER, "quoral_native_gap_repairs_total", "", "Subscriber gaps filled from history.") \
    X(NATIVE_REPAIRS_COMPACTED, COUNTER, "quoral_native_gap_repairs_compacted_total", "", "Subscriber gaps that could not be filled because the history was compacted.") \
    X(NATIVE_BEHIND,       COUNTER, "quoral_native_behind_total", "", "Snapshot and gap repair requests that failed because this member did not catch up in time.") \
    X(DIRECTORY_SERVICES,  GAUGE,   "quoral_directory_services", "", "Services cached in memory for DNS and /v3/targets. 0 while neither is in use.") \
    X(DIRECTORY_LEFT_OUT,  GAUGE,   "quoral_directory_left_out", "", "Instances omitted from DNS and /v3/targets because the cache is full.") \
    X(DNS_NOERROR,         COUNTER, "quoral_dns_answers_total", "code=\"noerror\"", "DNS responses by response code.") \
    X(DNS_NXDOMAIN,        COUNTER, "quoral_dns_answers_total", "code=\"nxdomain\"", "DNS responses by response code.") \
    X(DNS_REFUSED,         COUNTER, "quoral_dns_answers_total", "code=\"refused\"", "DNS responses by response code.") \
    X(DNS_SERVFAIL,        COUNTER, "quoral_dns_answers_total", "code=\"servfail\"", "DNS responses by response code.") \
    X(DNS_MALFORMED,       COUNTER, "quoral_dns_answers_total", "code=\"malformed\"", "DNS responses by response code.") \
    X(DNS_TRUNCATED,       COUNTER, "quoral_dns_truncated_total", "", "DNS responses truncated over UDP. Clients retry over TCP.") \
    X(LEVEL_KNOWN,         GAUGE,   "quoral_feature_level", "of=\"process\"", "The feature level that this process is ready to use, and the one that the cluster uses.") \
    X(LEVEL_IN_FORCE,      GAUGE,   "quoral_feature_level", "of=\"cluster\"", "The feature level that this process is ready to use, and the one that the cluster uses.") \
    X(HEALTH_SUCCESS,      COUNTER, "etcd_server_health_success", "", "The total number of successful health checks") \
    X(HEALTH_FAILURES,     COUNTER, "etcd_server_health_failures", "", "The total number of failed health checks") \
    X(LIVEZ_SERIALIZABLE, RESULT, "etcd_server_healthcheck", "name=\"serializable_read\",type=\"livez\"", "The result of each kind of healthcheck.") \
    X(READYZ_CORRUPTION, RESULT, "etcd_server_healthcheck", "name=\"data_corruption\",type=\"readyz\"", "The result of each kind of healthcheck.") \
    X(READYZ_SERIALIZABLE, RESULT, "etcd_server_healthcheck", "name=\"serializable_read\",type=\"readyz\"", "The result of each kind of healthcheck.") \
    X(READYZ_LINEARIZABLE, RESULT, "etcd_server_healthcheck", "name=\"linearizable_read\",type=\"readyz\"", "The result of each kind of healthcheck.") \
    X(READYZ_LEARNER, RESULT, "etcd_server_healthcheck", "name=\"non_learner\",type=\"readyz\"", "The result of each kind of healthcheck.") \
    X(READYZ_SLOW, RESULT, "etcd_server_healthcheck", "name=\"not_slow\",type=\"readyz\"", "The result of each kind of healthcheck.") \
    X(LIVEZ_SERIALIZABLE_OK, COUNTER, "etcd_server_healthchecks_total", "name=\"serializable_read\",status=\"success\",type=\"livez\"", "The total number of each kind of healthcheck.") \
    X(LIVEZ_SERIALIZABLE_FAILED, COUNTER, "etcd_server_healthchecks_total", "name=\"serializable_read\",status=\"error\",type=\"livez\"", "The total number of each kind of healthcheck.") \
    X(READYZ_CORRUPTION_OK, COUNTER, "etcd_server_healthchecks_total", "name=\"data_corruption\",status=\"success\",type=\"readyz\"", "The total number of each kind of healthcheck.") \
    X(READYZ_CORRUPTION_FAILED, COUNTER, "etcd_server_healthchecks_total", "name=\"data_corruption\",status=\"error\",type=\"readyz\"", "The total number of each kind of healthcheck.") \
    X(READYZ_SERIALIZABLE_OK, COUNTER, "etcd_server_healthchecks_total", "name=\"serializable_read\",status=\"success\",type=\"readyz\"", "The total number of each kind of healthcheck.") \
    X(READYZ_SERIALIZABLE_FAILED, COUNTER, "etcd_server_healthchecks_total", "name=\"serializable_read\",status=\"error\",type=\"readyz\"", "The total number of each kind of healthcheck.") \
    X(READYZ_LINEARIZABLE_OK, COUNTER, "etcd_server_healthchecks_total", "name=\"linearizable_read\",status=\"success\",type=\"readyz\"", "The total number of each kind of healthcheck.") \
    X(READYZ_LINEARIZABLE_FAILED, COUNTER, "etcd_server_healthchecks_total", "name=\"linearizable_read\",status=\"error\",type=\"readyz\"", "The total number of each kind of healthcheck.") \
    X(READYZ_SLOW_OK, COUNTER, "etcd_server_healthchecks_total", "name=\"not_slow\",status=\"success\",type=\"readyz\"", "The total number of each kind of healthcheck.") \
    X(READYZ_SLOW_FAILED, COUNTER, "etcd_server_healthchecks_total", "name=\"not_slow\",status=\"error\",type=\"readyz\"", "The total number of each kind of healthcheck.") \
    X(READYZ_LEARNER_OK, COUNTER, "etcd_server_healthchecks_total", "name=\"non_learner\",status=\"success\",type=\"readyz\"", "The total number of each kind of healthcheck.") \
    X(READYZ_LEARNER_FAILED, COUNTER, "etcd_server_healthchecks_total", "name=\"non_learner\",status=\"error\",type=\"readyz\"", "The total number of each kind of healthcheck.")

/* One operation: applied well or not, and as a request from its arrival to its answer. In each pair
 * the failures are the line after the successes (metrics_observe_outcome). */
#define METRIC_APPLY(X, id, op) \
    X(APPLY_##id, "etcd_server_apply_duration_seconds", "op=\"" op "\",success=\"true\",version=\"v3\"", "Time to apply a committed entry.", MICROS, 100, 20) \
    X(APPLY_##id##_FAILED, "etcd_server_apply_duration_seconds", "op=\"" op "\",success=\"false\",version=\"v3\"", "Time to apply a committed entry.", MICROS, 100, 20)
#define METRIC_REQUEST(X, id, type) \
    X(REQUEST_##id, "etcd_server_request_duration_seconds", "success=\"true\",type=\"" type "\"", "Time from receiving a valid request to sending its response.", MICROS, 1000, 14) \
    X(REQUEST_##id##_FAILED, "etcd_server_request_duration_seconds", "success=\"false\",type=\"" type "\"", "Time from receiving a valid request to sending its response.", MICROS, 1000, 14)

/* X(id, "name", "labels or empty", "help", unit, first bucket, number of buckets, each twice the last).
 * Lines of one name stand together; those with labels show once they have observed something. Unit:
 * what is observed and shown. The first bucket is in what is observed.
 *   MICROS: microseconds, shown as seconds; MILLIS: microseconds, shown as milliseconds; PLAIN */
#define METRIC_HISTOGRAMS(X) \
    X(WAL_FSYNC,  "etcd_disk_wal_fsync_duration_seconds", "", "The latency distributions of fsync called by WAL.", MICROS, 1000, 14) \
    X(WAL_WRITE,  "etcd_disk_wal_write_duration_seconds", "", "The latency distributions of write called by WAL.", MICROS, 1000, 14) \
    X(COMMIT,     "etcd_disk_backend_commit_duration_seconds", "", "Time to write one batch of entries to the store.", MICROS, 1000, 14) \
    X(DEFRAG, "etcd_disk_backend_defrag_duration_seconds", "", "Time to reclaim disk space for a Defragment request.", MICROS, 100000, 13) \
    X(BACKEND_SNAPSHOT, "etcd_disk_backend_snapshot_duration_seconds", "", "Time to read the whole store for a snapshot.", MICROS, 10000, 17) \
    X(SNAP_DB_FSYNC, "etcd_snap_db_fsync_duration_seconds", "", "Time to flush a received snapshot to disk.", MICROS, 1000, 14) \
    X(SNAP_DB_SAVE, "etcd_snap_db_save_total_duration_seconds", "", "Time to receive a snapshot and flush it to disk.", MICROS, 100000, 10) \
    X(COMPACTION_PAUSE, "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds", "", "Duration of one compaction batch, during which no entries are applied.", MILLIS, 1000, 13) \
    X(COMPACTION_TOTAL, "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds", "", "Total duration of a compaction.", MILLIS, 100000, 14) \
    X(LEASE_TTL,  "etcd_debugging_lease_ttl_total", "", "TTLs of granted leases, in seconds.", PLAIN, 1, 24) \
    X(HASH,       "etcd_mvcc_hash_duration_seconds", "", "Time to answer a Hash request.", MICROS, 10000, 15) \
    X(HASH_REVISION, "etcd_mvcc_hash_rev_duration_seconds", "", "Time to answer a HashKV request.", MICROS, 10000, 15) \
    X(RANGE,      "etcd_server_range_duration_seconds", "success=\"true\"", "Time to read a range from the store.", MICROS, 100, 20) \
    X(RANGE_FAILED, "etcd_server_range_duration_seconds", "success=\"false\"", "Time to read a range from the store.", MICROS, 100, 20) \
    METRIC_APPLY(X, PUT, "Put") \
    METRIC_APPLY(X, DELETE_RANGE, "DeleteRange") \
    METRIC_APPLY(X, TXN, "Txn") \
    METRIC_APPLY(X, COMPACTION, "Compaction") \
    METRIC_APPLY(X, LEASE_CHECKPOINT, "LeaseCheckpoint") \
    METRIC_APPLY(X, LEASE_GRANT, "LeaseGrant") \
    METRIC_APPLY(X, LEASE_REVOKE, "LeaseRevoke") \
    METRIC_APPLY(X, ALARM, "Alarm") \
    METRIC_APPLY(X, VERSION_SET, "ClusterVersionSet") \
    METRIC_APPLY(X, ATTR_SET, "ClusterMemberAttrSet") \
    METRIC_REQUEST(X, RANGE, "Range") \
    METRIC_REQUEST(X, READONLY_TXN, "ReadonlyTxn") \
    METRIC_REQUEST(X, PUT, "Put") \
    METRIC_REQUEST(X, DELETE_RANGE, "DeleteRange") \
    METRIC_REQUEST(X, TXN, "Txn") \
    METRIC_REQUEST(X, COMPACTION, "Compaction") \
    METRIC_REQUEST(X, LEASE_GRANT, "LeaseGrant") \
    METRIC_REQUEST(X, LEASE_REVOKE, "LeaseRevoke") \
    METRIC_REQUEST(X, ALARM, "Alarm") \
    METRIC_REQUEST(X, VERSION_SET, "ClusterVersionSet") \
    METRIC_REQUEST(X, ATTR_SET, "ClusterMemberAttrSet")
/* clang-format on */

typedef enum {
#define X(id, type, name, labels, help) METRIC_##id,
    METRIC_VALUES(X)
#undef X
        METRIC_COUNT
} metric_t;

typedef enum {
#define X(id, name, labels, help, unit, first, buckets) HISTOGRAM_##id,
    METRIC_HISTOGRAMS(X)
#undef X
        HISTOGRAM_COUNT
} histogram_t;

enum { HISTOGRAM_BUCKETS_MAX = 24 };

typedef struct {
    _Atomic uint64_t buckets[HISTOGRAM_BUCKETS_MAX + 1]; /* not cumulative; the last is "above" */
    _Atomic uint64_t sum;                                /* of what was observed */
} histogram_data_t;

enum { METRIC_FAILED = 1, METRIC_PASSED = 2 }; /* values of a RESULT */

/* RPC counters by method and code live in the gateway's block (actors/gateway/api/rpc_metrics.h). */
typedef struct {
    /* The applier's block only, with several gRPC gateways. These are set before the applier sends any message about a
     * span. `announced_index` is that of the last span which all gateways hear of (applier_tell_gateways). */
    _Atomic uint64_t announced_index, newest_index, newest_commit;
    _Atomic int64_t newest_revision;
    _Atomic uint64_t values[METRIC_COUNT];
    histogram_data_t histograms[HISTOGRAM_COUNT];
    /* The applier's block only: the load_request_tag of the entry that it is working on; 0 = none. */
    _Atomic uint64_t applying;
    _Atomic uint64_t parts_written;    /* the applier's block only: progress within one entry */
    _Atomic uint64_t backlog_since_us; /* likewise: when its oldest waiting entry arrived, or 0 */
    _Atomic bool has_fixed_leases;     /* likewise: it has seen a lease with a fixed deadline */
    _Atomic uint64_t wal_spare_bytes;  /* the WAL writer's block only: size of the next segment */
    /* For durations within one step, which begins and ends at the same time for the core: it goes
     * into histograms and load reports, and ends the applier's spans. No stored result depends on it.
     * NULL, as in tests and simulations = such durations are 0. */
    uint64_t (*clock_us)(void);
} metrics_t;

/* Now, for durations; `turn_us` is the step's time. */
static inline uint64_t metrics_clock_us(const metrics_t *self, uint64_t turn_us)
{
    return self->clock_us ? self->clock_us() : turn_us;
}

static inline void metrics_add(metrics_t *self, metric_t id, uint64_t n)
{
    /* Single writer: a plain add on an atomic cell, no locked instruction. */
    uint64_t now = atomic_load_explicit(&self->values[id], memory_order_relaxed);
    atomic_store_explicit(&self->values[id], now + n, memory_order_relaxed);
}

static inline void metrics_set(metrics_t *self, metric_t id, uint64_t value)
{
    atomic_store_explicit(&self->values[id], value, memory_order_relaxed);
}

static inline uint64_t metrics_get(const metrics_t *self, metric_t id)
{
    return atomic_load_explicit(&self->values[id], memory_order_relaxed);
}

/* Readings from different turns may be out of order by a little: never below 0. */
static inline uint64_t metrics_elapsed_us(uint64_t since_us, uint64_t now_us)
{
    return now_us > since_us ? now_us - since_us : 0;
}

/* `value` in the histogram's unit. */
void metrics_observe(metrics_t *self, histogram_t id, uint64_t value);
/* `id` is the first of a pair: successes, failures. */
void metrics_observe_outcome(metrics_t *self, histogram_t id, bool success, uint64_t value);
