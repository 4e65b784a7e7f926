# Alerts specific to Quoral: backups, unreclaimed disk space, watch caches and subscribers, services, and resynchronized
# members. docs/guides/monitoring.md describes how to respond, and docs/reference/metrics.md explains the metrics.
groups:
  - name: quoral-data
    rules:
      # A failed backup is retried after five minutes.
      - alert: QuoralBackupFails
        expr: quoral_backup_result == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write its backup"

      # Assumes a --backup-interval of at most one day.
      - alert: QuoralBackupOld
        expr: time() - max by (job, cluster) (quoral_backup_last_seconds > 0) > 26 * 3600
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the newest backup is {{ $value | humanizeDuration }} old"

      - alert: QuoralInRepair
        expr: quoral_in_repair == 1
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: its store differs from the others', and it does not get another one"

      # Fires for an hour, so that an operator investigates the cause.
      - alert: QuoralRepaired
        expr: increase(quoral_repairs_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} had a store that differed from the others', and has replaced it"

      - alert: QuoralDoubtfulKeys
        expr: quoral_doubtful_keys > 0
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value }} deleted keys may have come back"

      # It is normal to have as many deleted bytes as live ones, plus 1 GiB while files are being rewritten.
      - alert: QuoralRoomNotReclaimed
        expr: |
          etcd_mvcc_db_total_size_in_bytes{job=~".*etcd.*"}
            - 2 * etcd_mvcc_db_total_size_in_use_in_bytes{job=~".*etcd.*"} > 2 ^ 30
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanize1024 }}B of deleted data do not go back to the disk"

      - alert: QuoralHistoryGrows
        expr: |
          etcd_mvcc_db_total_size_in_use_in_bytes{job=~".*etcd.*"}
            / (etcd_server_quota_backend_bytes{job=~".*etcd.*"} > 0) > 0.5
          and etcd_debugging_mvcc_compact_revision{job=~".*etcd.*"}
            == etcd_debugging_mvcc_compact_revision{job=~".*etcd.*"} offset 1d
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: nobody has compacted for a day, and {{ $value | humanizePercentage }} of the quota is used"

      - alert: QuoralUpgradeUnfinished
        expr: quoral_feature_level{of="process"} > ignoring (of) quoral_feature_level{of="cluster"}
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} waits for members with an earlier version, or has the gate LeaseCheckpoint while the leader does not"

  - name: quoral-clients
    rules:
      # Watch caches detect and fetch missed events, but that costs more than publishing them.
      - alert: QuoralSubscribersBehind
        expr: rate(quoral_native_publications_dropped_total[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: subscribers read more slowly than events come"

      - alert: QuoralSubscriptionsRefused
        expr: |
          increase(quoral_native_registrations_refused_total[15m])
            + increase(quoral_native_subscribers_refused_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has refused subscribers of events: there are too many, or they ask for nonsense"

      - alert: QuoralCachesReadAnew
        expr: increase(quoral_native_gap_repairs_compacted_total[15m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: what caches have missed is compacted, so they read everything anew"

      - alert: QuoralConnectionsRefused
        expr: |
          increase(quoral_client_connections_refused_total[15m]) + increase(quoral_native_connections_refused_total[15m])
            + increase(quoral_peer_connections_refused_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses connections: it has no room, or they speak another protocol"

      # A misconfigured member retries constantly, unlike a stray connection.
      - alert: QuoralMembersRefused
        expr: |
          increase(quoral_peer_tls_handshakes_total{result="refused"}[10m])
            + ignoring (result) increase(quoral_peer_handshakes_failed_total[10m]) > 20
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses another member: look at certificates, keys and clocks"

      # Occasional refused handshakes are normal.
      - alert: QuoralCertificatesRefused
        expr: |
          increase(quoral_client_tls_handshakes_total{result="refused"}[10m])
            > ignoring (result) increase(quoral_client_tls_handshakes_total{result="accepted"}[10m])
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: most TLS handshakes of clients fail: look at certificates and clocks"

      # Fires 14 days before expiry, or in the last fifth of the validity period if that is shorter.
      - alert: QuoralCertificateExpires
        expr: quoral_certificate_expires_seconds - time() and quoral_certificate_renewal_due == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: its {{ $labels.domain }} certificate expires in {{ $value | humanizeDuration }}"

      - alert: QuoralPasswordsGuessed
        expr: increase(quoral_logins_total{result="refused"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has refused logins, since too many had a wrong password"

      # One or two expired instances count only if they set suspect_ms (docs/guides/services.md).
      - alert: QuoralServiceLost
        expr: increase(quoral_service_mass_expiries_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: more than half of a service's instances have expired at once"

      - alert: QuoralDirectoryFull
        expr: quoral_directory_left_out > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: DNS and Prometheus do not see {{ $value }} instances"
