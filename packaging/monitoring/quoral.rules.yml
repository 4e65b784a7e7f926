# Alerts specific to Quoral: backups, unreclaimed disk space, watch caches and subscribers, services, and resynchronized
# members. docs/guides/monitoring.md lists the alerts, and docs/reference/metrics.md explains the metrics.
groups:
  - name: quoral-data
    rules:
      # A backup also fails if its directory hangs or its member has no quorum. It is retried after five minutes.
      - alert: QuoralBackupFails
        expr: quoral_backup_result == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: scheduled backups are failing"

      # Assumes a --backup-interval of at most one day.
      - alert: QuoralBackupOld
        expr: time() - max by (job, cluster) (quoral_backup_last_seconds > 0) > 26 * 3600
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the newest backup is {{ $value | humanizeDuration }} old"

      # If you have stopped the continuous backup on purpose, `quoralctl backup retire` ends this alert.
      - alert: QuoralBackupNotCopied
        expr: time() - max by (job, cluster) (quoral_backup_copied_seconds > 0) > 300
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the last copy of the continuous backup is {{ if gt $value 1e9 }}missing{{ else }}{{ $value | humanizeDuration }} old{{ end }}"

      - alert: QuoralInConflict
        expr: quoral_in_conflict == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is in conflict and serves no data; keep its data, and see its /readyz for the remedy"

      # Prometheus may not scrape the other process. If it serves too, a lock can have two holders.
      - alert: QuoralConflictingPeer
        expr: max by (job, cluster) (quoral_conflicting_peers) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: another process is in conflict with the cluster; run quoralctl endpoint overview"

      - alert: QuoralInRepair
        expr: quoral_in_repair == 1
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the member has diverged and has still not been resynchronized"

      # Fires for an hour, so that an operator investigates the cause.
      - alert: QuoralRepaired
        expr: increase(quoral_repairs_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} had diverged and was resynchronized from a snapshot; check its disk and memory"

      # The member sets this metric only after 30 election timeouts of slowness.
      - alert: QuoralMemberSlow
        expr: quoral_slow == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} takes much longer than the other voters to {{ $labels.stage }} writes"

      - alert: QuoralDataSetAside
        expr: quoral_data_set_aside == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} replaced itself because its data was damaged; check its disk, then delete set-aside/"

      - alert: QuoralDoubtfulKeys
        expr: quoral_doubtful_keys > 0
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value }} keys deleted under version 0.1.0 may have reappeared"

      # It is normal to have as many deleted bytes as live ones, plus 1 GiB while files are being rewritten.
      - alert: QuoralDiskFillsUp
        expr: |
          (quoral_disk_available_bytes < quoral_disk_reserve_bytes
            or quoral_disk_available_bytes
              and predict_linear(quoral_disk_available_bytes[1h], 4 * 3600) < 0
              and deriv(quoral_disk_available_bytes[10m]) < 0)
          unless quoral_disk_full == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the disk is nearly full, or will be within four hours; {{ $value | humanize1024 }}B are left"

      - alert: QuoralDiskFull
        expr: quoral_disk_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has paused because its disk is full, so the cluster tolerates one failure less"

      - alert: QuoralRoomNotReclaimed
        expr: |
          etcd_mvcc_db_total_size_in_bytes{job=~".*etcd.*"}
            - 2 * etcd_mvcc_db_total_size_in_use_in_bytes{job=~".*etcd.*"} > 2 ^ 30
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanize1024 }}B of disk space used by deleted data has not been reclaimed"

      - alert: QuoralHistoryGrows
        expr: |
          etcd_mvcc_db_total_size_in_use_in_bytes{job=~".*etcd.*"}
            / (etcd_server_quota_backend_bytes{job=~".*etcd.*"} > 0) > 0.5
          and etcd_debugging_mvcc_compact_revision{job=~".*etcd.*"}
            == etcd_debugging_mvcc_compact_revision{job=~".*etcd.*"} offset 1d
          unless quoral_compact_when_full_suffices == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: no compaction for a day, and {{ $value | humanizePercentage }} of the storage quota is in use"

      # Only the leader's numbers count, because a lagging member has old ones.
      - alert: QuoralVotersMissing
        expr: |
          max by (job, cluster) (quoral_voters_target - quoral_voters and etcd_server_is_leader == 1) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }} is {{ $value }} short of its target number of voters; start more members or lower the target"

      # The delay leaves time to restart all members with a new list.
      - alert: QuoralJoinStale
        expr: count by (job, cluster) (quoral_join_stale == 1) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: --join is out of date on {{ $value }} of its members; quoralctl endpoint overview shows the list to use"

      # The delay leaves time to stop etcd. Only the leader counts, because a lagging member has an old state.
      - alert: QuoralLeasesFrozen
        expr: max by (job, cluster) (quoral_migration_leases_frozen and etcd_server_is_leader == 1) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: leases and locks do not expire until the migration finishes; stop and disable every etcd member, then run quoralctl migrate --from ETCD --etcd-is-stopped"

      - alert: QuoralUpgradeUnfinished
        expr: quoral_feature_level{of="process"} > ignoring (of) quoral_feature_level{of="cluster"}
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }}: a member still runs an older version, or with --max-feature-level"

  - name: quoral-clients
    rules:
      # Watch caches detect and fetch missed events, but that costs more than publishing them.
      - alert: QuoralSubscribersBehind
        expr: rate(quoral_native_publications_dropped_total[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: events are being dropped for slow subscribers"

      - alert: QuoralSubscriptionsRefused
        expr: |
          increase(quoral_native_registrations_refused_total[15m])
            + increase(quoral_native_subscribers_refused_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has rejected subscribers or subscriptions: over a limit, malformed, or without read permission"

      - alert: QuoralCachesReadAnew
        expr: increase(quoral_native_gap_repairs_compacted_total[15m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: watch caches are reloading all keys because the events they missed were compacted"

      - alert: QuoralConnectionsRefused
        expr: |
          increase(quoral_client_connections_refused_total[15m]) + increase(quoral_native_connections_refused_total[15m])
            + increase(quoral_peer_connections_refused_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is rejecting connections: a connection limit was reached, or clients use the wrong protocol"

      # A misconfigured member retries constantly, unlike a stray connection.
      - alert: QuoralMembersRefused
        expr: |
          increase(quoral_peer_tls_handshakes_total{result="refused"}[10m])
            + ignoring (result) increase(quoral_peer_handshakes_failed_total[10m]) > 20
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has repeated handshake failures with another member; check certificates, CURVE keys and clocks"

      # Occasional refused handshakes are normal.
      - alert: QuoralCertificatesRefused
        expr: |
          increase(quoral_client_tls_handshakes_total{result="refused"}[10m])
            > ignoring (result) increase(quoral_client_tls_handshakes_total{result="accepted"}[10m])
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: most client TLS handshakes are failing; check certificates and clocks"

      # Fires 14 days before expiry, or in the last fifth of the validity period if that is shorter.
      - alert: QuoralCertificateExpires
        expr: quoral_certificate_expires_seconds - time() and quoral_certificate_renewal_due == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: its {{ $labels.domain }} certificate expires in {{ $value | humanizeDuration }}"

      # Fires for a credential that is used in the last fifth of its lifetime, or its last 14 days if that is shorter.
      # With a lifetime of up to 90 days, it is enough that its user has a newer credential.
      - alert: QuoralCredentialExpires
        expr: min by (job, cluster) (quoral_credential_expires_seconds > 0) - time()
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: a credential that is in use expires in {{ $value | humanizeDuration }}; run quoralctl credentials list --usage"

      # Replacing the secret needs downtime and new credentials for all clients, so this fires 90 days ahead.
      - alert: QuoralSecretExpires
        expr: min by (job, cluster) (quoral_secret_expires_seconds > 0) - time() < 90 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the cluster secret and all credentials expire in {{ $value | humanizeDuration }}"

      - alert: QuoralPasswordsGuessed
        expr: increase(quoral_logins_total{result="refused"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is throttling logins after too many wrong passwords"

      # Unlike QuoralServiceDown, this needs only /metrics. The member's log names the service.
      - alert: QuoralServiceLost
        expr: >
          increase(quoral_service_mass_expiries_total[15m]) > 0
            or increase(quoral_service_last_expiries_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: most or all of a service's instances have expired; its log names the service"

      # A partitioned member reports outdated instances, so at least half of the members must agree.
      - alert: QuoralServiceDown
        expr: avg by (job, cluster, service) (quoral_service_down) >= 0.5
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: service {{ $labels.service }} has no ready instance"

      - alert: QuoralServicesUnmonitored
        expr: max by (job) (up{job="quoral-services"}) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot read /v3/services/metrics from any member; check its permission to read /services/"

      - alert: QuoralDirectoryFull
        expr: quoral_directory_left_out > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value }} instances are missing from DNS and Prometheus service discovery because its memory limit was reached"
