# promtool test rules rules.test.yml
# Checks that each fault raises its own alert and no other. `ALERTS` is the series in which Prometheus records alerts.
rule_files: [cluster.rules.yml, quoral.rules.yml]
evaluation_interval: 5m

tests:
  - name: a healthy cluster
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", cluster="c", instance="m1"}', values: '1+0x120'}
      - {series: 'up{job="etcd", cluster="c", instance="m2"}', values: '1+0x120'}
      - {series: 'up{job="etcd", cluster="c", instance="m3"}', values: '1+0x120'}
      - {series: 'etcd_server_has_leader{job="etcd", cluster="c", instance="m1"}', values: '1+0x120'}
      - {series: 'etcd_server_has_leader{job="etcd", cluster="c", instance="m2"}', values: '1+0x120'}
      - {series: 'etcd_server_has_leader{job="etcd", cluster="c", instance="m3"}', values: '1+0x120'}
      - {series: 'etcd_server_leader_changes_seen_total{job="etcd", cluster="c", instance="m1"}', values: '1+0x120'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", cluster="c", instance="m1", le="0.001"}', values: '0+100x120'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", cluster="c", instance="m1", le="+Inf"}', values: '0+100x120'}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd", cluster="c", instance="m1"}', values: '300000000+0x120'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="etcd", cluster="c", instance="m1"}', values: '700000000+0x120'}
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", cluster="c", instance="m1"}', values: '2147483648+0x120'}
      - {series: 'etcd_debugging_mvcc_compact_revision{job="etcd", cluster="c", instance="m1"}', values: '0+0x120'}
      - {series: 'quoral_backup_result{job="etcd", cluster="c", instance="m1"}', values: '1+0x120'}
      - {series: 'quoral_backup_last_seconds{job="etcd", cluster="c", instance="m1"}', values: '60+0x120'}
      - {series: 'quoral_in_repair{job="etcd", cluster="c", instance="m1"}', values: '0+0x120'}
      - {series: 'quoral_slow{job="etcd", cluster="c", instance="m1", stage="sync"}', values: '0+0x120'}
      - {series: 'quoral_feature_level{job="etcd", cluster="c", instance="m1", of="process"}', values: '5+0x120'}
      - {series: 'quoral_feature_level{job="etcd", cluster="c", instance="m1", of="cluster"}', values: '5+0x120'}
      - {series: 'quoral_native_publications_dropped_total{job="etcd", cluster="c", instance="m1"}', values: '7+0x120'}
      - {series: 'quoral_client_tls_handshakes_total{job="etcd", cluster="c", instance="m1", result="refused"}', values: '0+1x120'}
      - {series: 'quoral_client_tls_handshakes_total{job="etcd", cluster="c", instance="m1", result="accepted"}', values: '0+9x120'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2h
        exp_samples: []
  - name: one member is down
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", cluster="c", instance="m1"}', values: '1+0x10'}
      - {series: 'up{job="etcd", cluster="c", instance="m2"}', values: '1+0x10'}
      - {series: 'up{job="etcd", cluster="c", instance="m3"}', values: '0+0x10'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="QuoralMemberDown"}', value: 1}]
  - name: two of three are down
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", cluster="c", instance="m1"}', values: '1+0x10'}
      - {series: 'up{job="etcd", cluster="c", instance="m2"}', values: '0+0x10'}
      - {series: 'up{job="etcd", cluster="c", instance="m3"}', values: '0+0x10'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="QuoralMemberDown"}', value: 1}, {labels: '{alertname="QuoralNoQuorum"}', value: 1}]
  - name: one voter and two replicas are down
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", cluster="c", instance="m1"}', values: '1+0x10'}
      - {series: 'up{job="etcd", cluster="c", instance="m2"}', values: '1+0x10'}
      - {series: 'up{job="etcd", cluster="c", instance="m3"}', values: '0+0x10'}
      - {series: 'up{job="etcd", cluster="c", instance="r1"}', values: '0+0x10'}
      - {series: 'up{job="etcd", cluster="c", instance="r2"}', values: '0+0x10'}
      - {series: 'etcd_server_is_learner{job="etcd", cluster="c", instance="m1"}', values: '0+0x10'}
      - {series: 'quoral_voters{job="etcd", cluster="c", instance="m1"}', values: '3+0x10'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="QuoralMemberDown"}', value: 1}]
  - name: two of three voters are down, and two replicas are up
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", cluster="c", instance="m1"}', values: '1+0x10'}
      - {series: 'up{job="etcd", cluster="c", instance="m2"}', values: '0+0x10'}
      - {series: 'up{job="etcd", cluster="c", instance="m3"}', values: '0+0x10'}
      - {series: 'up{job="etcd", cluster="c", instance="r1"}', values: '1+0x10'}
      - {series: 'up{job="etcd", cluster="c", instance="r2"}', values: '1+0x10'}
      - {series: 'etcd_server_is_learner{job="etcd", cluster="c", instance="r1"}', values: '1+0x10'}
      - {series: 'etcd_server_is_learner{job="etcd", cluster="c", instance="r2"}', values: '1+0x10'}
      - {series: 'quoral_voters{job="etcd", cluster="c", instance="r1"}', values: '3+0x10'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="QuoralMemberDown"}', value: 1}, {labels: '{alertname="QuoralNoQuorum"}', value: 1}]
  - name: service discovery lists only a replica
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", cluster="c", instance="r1"}', values: '1+0x10'}
      - {series: 'etcd_server_is_learner{job="etcd", cluster="c", instance="r1"}', values: '1+0x10'}
      - {series: 'quoral_voters{job="etcd", cluster="c", instance="r1"}', values: '3+0x10'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="QuoralNoQuorum"}', value: 1}]
  - name: a voter is missing
    interval: 1m
    input_series:
      - {series: 'etcd_server_is_leader{job="etcd", cluster="c", instance="m1"}', values: '1+0x20'}
      - {series: 'quoral_voters{job="etcd", cluster="c", instance="m1"}', values: '2+0x20'}
      - {series: 'quoral_voters_target{job="etcd", cluster="c", instance="m1"}', values: '3+0x20'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="QuoralVotersMissing"}', value: 1}]
  - name: the members get a new --join one at a time, and the last one is forgotten for a while
    interval: 1m
    input_series:
      - {series: 'quoral_join_stale{job="etcd", cluster="c", instance="m1"}', values: '1+0x5 0+0x40'}
      - {series: 'quoral_join_stale{job="etcd", cluster="c", instance="m2"}', values: '1+0x40 0+0x5'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="QuoralJoinStale"}', value: 1}]
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 45m
        exp_samples: []
  - name: a migration is finished late, and a lagging member does not learn of it
    interval: 1m
    input_series:
      - {series: 'etcd_server_is_leader{job="etcd", cluster="c", instance="m1"}', values: '1+0x20'}
      - {series: 'quoral_migration_leases_frozen{job="etcd", cluster="c", instance="m1"}', values: '1+0x15 0+0x4'}
      - {series: 'quoral_migration_leases_frozen{job="etcd", cluster="c", instance="m2"}', values: '1+0x20'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="QuoralLeasesFrozen"}', value: 1}]
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
  - name: only a lagging member believes that a voter is missing
    interval: 1m
    input_series:
      - {series: 'etcd_server_is_leader{job="etcd", cluster="c", instance="m1"}', values: '1+0x20'}
      - {series: 'quoral_voters{job="etcd", cluster="c", instance="m1"}', values: '3+0x20'}
      - {series: 'quoral_voters_target{job="etcd", cluster="c", instance="m1"}', values: '3+0x20'}
      - {series: 'etcd_server_is_leader{job="etcd", cluster="c", instance="r1"}', values: '0+0x20'}
      - {series: 'quoral_voters{job="etcd", cluster="c", instance="r1"}', values: '2+0x20'}
      - {series: 'quoral_voters_target{job="etcd", cluster="c", instance="r1"}', values: '3+0x20'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
  - name: no leader
    interval: 1m
    input_series:
      - {series: 'etcd_server_has_leader{job="etcd", cluster="c", instance="m1"}', values: '0+0x9'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="QuoralNoLeader"}', value: 1}]
  - name: a leader change every three minutes
    interval: 1m
    input_series:
      - {series: 'etcd_server_leader_changes_seen_total{job="etcd", cluster="c", instance="m1"}', values: '0 0 1 1 1 2 2 2 3 3 3 4 4 4 5 5 5 6 6 6 7 7 7 8 8 8 9 9 9 10 10'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{alertname="QuoralLeaderChangesOften"}', value: 1}]
  - name: a slow disk
    interval: 1m
    input_series:
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", cluster="c", instance="m1", le="0.128"}', values: '0+90x20'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", cluster="c", instance="m1", le="0.256"}', values: '0+100x20'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", cluster="c", instance="m1", le="+Inf"}', values: '0+100x20'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="QuoralSlowDisk"}', value: 1}]
  - name: a slow network
    interval: 1m
    input_series:
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="etcd", cluster="c", instance="m1", To="2", le="0.2048"}', values: '0+90x20'}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="etcd", cluster="c", instance="m1", To="2", le="0.4096"}', values: '0+100x20'}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="etcd", cluster="c", instance="m1", To="2", le="+Inf"}', values: '0+100x20'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="QuoralSlowNetwork"}', value: 1}]
  - name: the quota is nearly exhausted
    interval: 1m
    input_series:
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd", cluster="c", instance="m1"}', values: '900+0x10'}
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", cluster="c", instance="m1"}', values: '1000+0x10'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="QuoralSpaceRunsOut"}', value: 1}]
  - name: no quota alerts for history that --compact-when-full will compact
    interval: 5m
    input_series:
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd", cluster="c", instance="m1"}', values: '850+0x310'}
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", cluster="c", instance="m1"}', values: '1000+0x310'}
      - {series: 'etcd_debugging_mvcc_compact_revision{job="etcd", cluster="c", instance="m1"}', values: '7+0x310'}
      - {series: 'quoral_compact_when_full_suffices{job="etcd", cluster="c", instance="m1"}', values: '1+0x300 0+0x9'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25h
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25h30m
        exp_samples:
          - {labels: '{alertname="QuoralSpaceRunsOut"}', value: 1}
          - {labels: '{alertname="QuoralHistoryGrows"}', value: 1}
  - name: no quota alert without a quota
    interval: 1m
    input_series:
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd", cluster="c", instance="m1"}', values: '900+0x10'}
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", cluster="c", instance="m1"}', values: '-1+0x10'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
  - name: an alarm
    interval: 1m
    input_series:
      - {series: 'etcd_debugging_server_alarms{job="etcd", cluster="c", instance="m1", server_id="8e", alarm_type="NOSPACE"}', values: '1+0x5'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="QuoralAlarm"}', value: 1}]
  - name: every tenth request fails
    interval: 1m
    input_series:
      - {series: 'grpc_server_handled_total{job="etcd", cluster="c", instance="m1", grpc_type="unary", grpc_method="Put", grpc_code="Unavailable"}', values: '0+10x20'}
      - {series: 'grpc_server_handled_total{job="etcd", cluster="c", instance="m1", grpc_type="unary", grpc_method="Put", grpc_code="OK"}', values: '0+90x20'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="QuoralRequestsFail"}', value: 1}]
  - name: NotFound errors are not failures
    interval: 1m
    input_series:
      - {series: 'grpc_server_handled_total{job="etcd", cluster="c", instance="m1", grpc_type="unary", grpc_method="LeaseRevoke", grpc_code="NotFound"}', values: '0+10x20'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
  - name: the last backup has failed
    interval: 1m
    input_series:
      - {series: 'quoral_backup_result{job="etcd", cluster="c", instance="m1"}', values: '1 0+0x15'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="QuoralBackupFails"}', value: 1}]
  - name: no backup for 27 hours
    interval: 1m
    input_series:
      - {series: 'quoral_backup_last_seconds{job="etcd", cluster="c", instance="m1"}', values: '3600+0x1680'}
      - {series: 'quoral_backup_last_seconds{job="etcd", cluster="c", instance="m2"}', values: '0+0x1680'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 28h
        exp_samples: [{labels: '{alertname="QuoralBackupOld"}', value: 1}]
  - name: the continuous backup stops after 20 minutes, and is retired after 40
    interval: 1m
    input_series:
      - {series: 'quoral_backup_copied_seconds{job="etcd", cluster="c", instance="m1"}', values: '1+60x20 1201+0x18 0+0x1'}
      - {series: 'quoral_backup_copied_seconds{job="etcd", cluster="c", instance="m2"}', values: '1+0x39 0+0x1'}
      - {series: 'quoral_backup_copied_seconds{job="etcd", cluster="other", instance="m3"}', values: '0+0x41'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS)
        eval_time: 20m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="QuoralBackupNotCopied"}', value: 1}]
      - expr: group by (alertname) (ALERTS)
        eval_time: 41m
        exp_samples: []
  - name: a member is in conflict, and later replaced
    interval: 1m
    input_series:
      - {series: 'quoral_in_conflict{job="etcd", cluster="c", instance="m1"}', values: '1+0x5 0+0x5'}
      - {series: 'quoral_conflicting_peers{job="etcd", cluster="c", instance="m2"}', values: '1+0x5 0+0x5'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="QuoralInConflict"}', value: 1}
          - {labels: '{alertname="QuoralConflictingPeer"}', value: 1}
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
  - name: a diverged member waits for a snapshot
    interval: 1m
    input_series:
      - {series: 'quoral_in_repair{job="etcd", cluster="c", instance="m1"}', values: '1+0x20'}
      - {series: 'quoral_repairs_total{job="etcd", cluster="c", instance="m1"}', values: '0+0x20'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="QuoralInRepair"}', value: 1}]
  - name: a member was recently resynchronized
    interval: 1m
    input_series:
      - {series: 'quoral_in_repair{job="etcd", cluster="c", instance="m1"}', values: '0+0x40'}
      - {series: 'quoral_repairs_total{job="etcd", cluster="c", instance="m1"}', values: '0x5 1+0x40'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{alertname="QuoralRepaired"}', value: 1}]
  - name: a member is briefly slow, and later stays slow
    interval: 1m
    input_series:
      - {series: 'quoral_slow{job="etcd", cluster="c", instance="m1", stage="sync"}', values: '1+0x2 0+0x5 1+0x10'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="QuoralMemberSlow"}', value: 1}]
  - name: damaged data is set aside, and later deleted
    interval: 1m
    input_series:
      - {series: 'quoral_data_set_aside{job="etcd", cluster="c", instance="m1"}', values: '1+0x5 0+0x5'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{alertname="QuoralDataSetAside"}', value: 1}]
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
  - name: unverified keys
    interval: 1m
    input_series:
      - {series: 'quoral_doubtful_keys{job="etcd", cluster="c", instance="m1"}', values: '3+0x5'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="QuoralDoubtfulKeys"}', value: 1}]
  - name: a log is filling the disk
    interval: 1m
    input_series:
      - {series: 'quoral_disk_available_bytes{job="etcd", cluster="c", instance="m1"}', values: '9000-50x40'}
      - {series: 'quoral_disk_reserve_bytes{job="etcd", cluster="c", instance="m1"}', values: '100+0x40'}
      - {series: 'quoral_disk_full{job="etcd", cluster="c", instance="m1"}', values: '0+0x40'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{alertname="QuoralDiskFillsUp"}', value: 1}]
  - name: the disk stays nearly full
    interval: 1m
    input_series:
      - {series: 'quoral_disk_available_bytes{job="etcd", cluster="c", instance="m1"}', values: '90+0x40'}
      - {series: 'quoral_disk_reserve_bytes{job="etcd", cluster="c", instance="m1"}', values: '100+0x40'}
      - {series: 'quoral_disk_full{job="etcd", cluster="c", instance="m1"}', values: '0+0x40'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{alertname="QuoralDiskFillsUp"}', value: 1}]
  - name: one large file is no trend
    interval: 1m
    input_series:
      - {series: 'quoral_disk_available_bytes{job="etcd", cluster="c", instance="m1"}', values: '9000+0x15 5000+0x25'}
      - {series: 'quoral_disk_reserve_bytes{job="etcd", cluster="c", instance="m1"}', values: '100+0x40'}
      - {series: 'quoral_disk_full{job="etcd", cluster="c", instance="m1"}', values: '0+0x40'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: []
  - name: the disk is full
    interval: 1m
    input_series:
      - {series: 'quoral_disk_available_bytes{job="etcd", cluster="c", instance="m1"}', values: '0+0x40'}
      - {series: 'quoral_disk_reserve_bytes{job="etcd", cluster="c", instance="m1"}', values: '100+0x40'}
      - {series: 'quoral_disk_full{job="etcd", cluster="c", instance="m1"}', values: '1+0x40'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{alertname="QuoralDiskFull"}', value: 1}]
  - name: disk space is not reclaimed
    interval: 1m
    input_series:
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="etcd", cluster="c", instance="m1"}', values: '3000000000+0x70'}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd", cluster="c", instance="m1"}', values: '900000000+0x70'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{alertname="QuoralRoomNotReclaimed"}', value: 1}]
  - name: no compaction for a day
    interval: 1m
    input_series:
      - {series: 'etcd_debugging_mvcc_compact_revision{job="etcd", cluster="c", instance="m1"}', values: '7+0x1500'}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd", cluster="c", instance="m1"}', values: '600+0x1500'}
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", cluster="c", instance="m1"}', values: '1000+0x1500'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25h
        exp_samples: [{labels: '{alertname="QuoralHistoryGrows"}', value: 1}]
  - name: one member was forgotten in an upgrade
    interval: 1m
    input_series:
      - {series: 'quoral_feature_level{job="etcd", cluster="c", instance="m1", of="process"}', values: '5+0x1500'}
      - {series: 'quoral_feature_level{job="etcd", cluster="c", instance="m1", of="cluster"}', values: '4+0x1500'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25h
        exp_samples: [{labels: '{alertname="QuoralUpgradeUnfinished"}', value: 1}]
  - name: slow subscribers
    interval: 1m
    input_series:
      - {series: 'quoral_native_publications_dropped_total{job="etcd", cluster="c", instance="m1"}', values: '0+5x30'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{alertname="QuoralSubscribersBehind"}', value: 1}]
  - name: too many subscriptions
    interval: 1m
    input_series:
      - {series: 'quoral_native_registrations_refused_total{job="etcd", cluster="c", instance="m1"}', values: '0 0 9 9 9 9'}
      - {series: 'quoral_native_subscribers_refused_total{job="etcd", cluster="c", instance="m1"}', values: '0+0x5'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="QuoralSubscriptionsRefused"}', value: 1}]
  - name: watch caches miss compacted events
    interval: 1m
    input_series:
      - {series: 'quoral_native_gap_repairs_compacted_total{job="etcd", cluster="c", instance="m1"}', values: '0+1x30'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{alertname="QuoralCachesReadAnew"}', value: 1}]
  - name: no file descriptors left
    interval: 1m
    input_series:
      - {series: 'quoral_client_connections_refused_total{job="etcd", cluster="c", instance="m1"}', values: '0 0 9 9 9 9'}
      - {series: 'quoral_native_connections_refused_total{job="etcd", cluster="c", instance="m1"}', values: '0+0x5'}
      - {series: 'quoral_peer_connections_refused_total{job="etcd", cluster="c", instance="m1"}', values: '0+0x5'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="QuoralConnectionsRefused"}', value: 1}]
  - name: a certificate is about to expire
    interval: 1m
    input_series:
      - {series: 'quoral_certificate_expires_seconds{job="etcd", cluster="c", instance="m1", domain="client"}', values: '1000000+0x10'}
      - {series: 'quoral_certificate_expires_seconds{job="etcd", cluster="c", instance="m1", domain="peer"}', values: '1300000+0x10'}
      - {series: 'quoral_certificate_renewal_due{job="etcd", cluster="c", instance="m1", domain="client"}', values: '1+0x10'}
      - {series: 'quoral_certificate_renewal_due{job="etcd", cluster="c", instance="m1", domain="peer"}', values: '0+0x10'}
    promql_expr_test:
      - expr: group by (alertname, domain) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="QuoralCertificateExpires", domain="client"}', value: 1}]
  - name: a credential in use and the secret are about to expire in one cluster, but not in the others
    interval: 1m
    input_series:
      - {series: 'quoral_credential_expires_seconds{job="etcd", cluster="c", instance="m1"}', values: '1000000+0x10'}
      - {series: 'quoral_credential_expires_seconds{job="etcd", cluster="c", instance="m2"}', values: '0+0x10'}
      - {series: 'quoral_secret_expires_seconds{job="etcd", cluster="c", instance="m1"}', values: '7000000+0x10'}
      - {series: 'quoral_credential_expires_seconds{job="etcd", cluster="renewed", instance="r1"}', values: '0+0x7 900 900 900'}
      - {series: 'quoral_secret_expires_seconds{job="etcd", cluster="renewed", instance="r1"}', values: '8000000+0x10'}
      - {series: 'quoral_credential_expires_seconds{job="etcd", cluster="open", instance="o1"}', values: '0+0x10'}
      - {series: 'quoral_secret_expires_seconds{job="etcd", cluster="open", instance="o1"}', values: '0+0x10'}
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="QuoralCredentialExpires", cluster="c"}', value: 1}
          - {labels: '{alertname="QuoralSecretExpires", cluster="c"}', value: 1}
  - name: a member's certificate has expired
    interval: 1m
    input_series:
      - {series: 'quoral_peer_tls_handshakes_total{job="etcd", cluster="c", instance="m1", result="refused"}', values: '0+6x15'}
      - {series: 'quoral_peer_handshakes_failed_total{job="etcd", cluster="c", instance="m1"}', values: '0+0x15'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="QuoralMembersRefused"}', value: 1}]
  - name: a stray connection to the peer port
    interval: 1m
    input_series:
      - {series: 'quoral_peer_tls_handshakes_total{job="etcd", cluster="c", instance="m1", result="refused"}', values: '0 3+0x15'}
      - {series: 'quoral_peer_handshakes_failed_total{job="etcd", cluster="c", instance="m1"}', values: '0+0x15'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: []
  - name: the clients' certificates have expired
    interval: 1m
    input_series:
      - {series: 'quoral_client_tls_handshakes_total{job="etcd", cluster="c", instance="m1", result="refused"}', values: '0+6x15'}
      - {series: 'quoral_client_tls_handshakes_total{job="etcd", cluster="c", instance="m1", result="accepted"}', values: '0+1x15'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="QuoralCertificatesRefused"}', value: 1}]
  - name: password guessing
    interval: 1m
    input_series:
      - {series: 'quoral_logins_total{job="etcd", cluster="c", instance="m1", result="refused"}', values: '0+90x5'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="QuoralPasswordsGuessed"}', value: 1}]
  - name: a service has lost its instances
    interval: 1m
    input_series:
      - {series: 'quoral_service_mass_expiries_total{job="etcd", cluster="c", instance="m1"}', values: '0 0 1 1 1 1'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="QuoralServiceLost"}', value: 1}]
  - name: the only two instances of a service expire
    interval: 1m
    input_series:
      - {series: 'quoral_service_mass_expiries_total{job="etcd", cluster="c", instance="m1"}', values: '0+0x5'}
      - {series: 'quoral_service_last_expiries_total{job="etcd", cluster="c", instance="m1"}', values: '0 0 1 1 1 1'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="QuoralServiceLost"}', value: 1}]
  - name: one service dies, one drains and one restarts, while m3 is outdated
    interval: 1m
    input_series:
      - {series: 'quoral_service_down{job="quoral-services", cluster="c", instance="m1", service="dead"}', values: '0 1+0x9'}
      - {series: 'quoral_service_down{job="quoral-services", cluster="c", instance="m2", service="dead"}', values: '0 1+0x9'}
      - {series: 'quoral_service_down{job="quoral-services", cluster="c", instance="m3", service="dead"}', values: '0+0x10'}
      - {series: 'quoral_service_down{job="quoral-services", cluster="c", instance="m1", service="drained"}', values: '0+0x10'}
      - {series: 'quoral_service_down{job="quoral-services", cluster="c", instance="m2", service="drained"}', values: '0+0x10'}
      - {series: 'quoral_service_down{job="quoral-services", cluster="c", instance="m3", service="drained"}', values: '1+0x10'}
      - {series: 'quoral_service_down{job="quoral-services", cluster="c", instance="m1", service="restarting"}', values: '0+0x9 1'}
    promql_expr_test:
      - expr: group by (alertname, service) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="QuoralServiceDown", service="dead"}', value: 1}]
  - name: the services cannot be scraped
    interval: 1m
    input_series:
      - {series: 'up{job="quoral-services", instance="m1"}', values: '0+0x15'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="QuoralServicesUnmonitored"}', value: 1}]
  - name: service discovery reaches its memory limit
    interval: 1m
    input_series:
      - {series: 'quoral_directory_left_out{job="etcd", cluster="c", instance="m1"}', values: '12+0x5'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="QuoralDirectoryFull"}', value: 1}]
