# Unit tests of alerts.yml: promtool test rules alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: CoordNoLeader fires
    interval: 1m
    input_series:
      - {series: 'coord_has_leader{job="c", instance="n1"}', values: 1 0x10}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: [{labels: '{alertname="CoordNoLeader"}', value: 1}]

  - name: CoordClusterUnreachable fires
    interval: 1m
    input_series:
      - {series: 'coord_has_leader{job="c", instance="n1"}', values: 1 stale}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="CoordClusterUnreachable"}', value: 1}]

  - name: CoordMemberDown fires
    interval: 1m
    input_series:
      - {series: 'coord_raft_peer_connected{job="c", instance="n1", peer="n3"}', values: 0x10}
      - {series: 'coord_raft_peer_connected{job="c", instance="n2", peer="n3"}', values: 0x10}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{alertname="CoordMemberDown"}', value: 1}]

  - name: CoordScrapeFailing fires
    interval: 1m
    input_series:
      - {series: 'coord_has_leader{job="c", instance="n1"}', values: 1 stale}
      - {series: 'up{job="c", instance="n1"}', values: 1 0x10}
      - {series: 'coord_has_leader{job="c", instance="n2"}', values: 1x10}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{alertname="CoordScrapeFailing"}', value: 1}]

  - name: CoordNodeNotReady fires
    interval: 1m
    input_series:
      - {series: 'coord_ready{job="c", instance="n1"}', values: 0x20}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples: [{labels: '{alertname="CoordNodeNotReady"}', value: 1}]

  - name: CoordFrequentLeaderChanges fires
    interval: 1m
    input_series:
      - {series: 'coord_leader_changes_total{job="c", instance="n1"}', values: 1+1x20}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="CoordFrequentLeaderChanges"}', value: 1}]

  - name: CoordSchedulesBlocked fires
    interval: 1m
    input_series:
      - {series: 'coord_schedules_blocked{job="c", instance="n1"}', values: 1x20}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples: [{labels: '{alertname="CoordSchedulesBlocked"}', value: 1}]

  - name: CoordOnHold fires
    interval: 1m
    input_series:
      - {series: 'coord_on_hold{job="c", instance="n1"}', values: 1x20}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 18m
        exp_samples: [{labels: '{alertname="CoordOnHold"}', value: 1}]

  - name: CoordRequestErrors fires
    interval: 1m
    input_series:
      - {series: 'coord_requests_total{job="c", instance="n1", code="OK"}', values: 0+80x20}
      - {series: 'coord_requests_total{job="c", instance="n1", code="RESOURCE_EXHAUSTED", reason="BUSY"}', values: 0+20x20}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples: [{labels: '{alertname="CoordRequestErrors"}', value: 1}]

  - name: CoordSlowRequests fires
    interval: 1m
    input_series:
      - {series: 'coord_request_duration_seconds_bucket{job="c", instance="n1", le="0.1"}', values: 0+10x40}
      - {series: 'coord_request_duration_seconds_bucket{job="c", instance="n1", le="10.0"}', values: 0+20x40}
      - {series: 'coord_request_duration_seconds_bucket{job="c", instance="n1", le="+Inf"}', values: 0+20x40}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples: [{labels: '{alertname="CoordSlowRequests"}', value: 1}]

  - name: CoordLeaderSaturated fires at 11% of slow writes, across a change of leader
    interval: 1m
    input_series:
      - {series: 'coord_commit_delay_seconds_bucket{job="c", instance="n1", le="0.1"}', values: 0+89x5 445x20}
      - {series: 'coord_commit_delay_seconds_bucket{job="c", instance="n1", le="0.25"}', values: 0+100x5 500x20}
      - {series: 'coord_commit_delay_seconds_bucket{job="c", instance="n1", le="+Inf"}', values: 0+100x5 500x20}
      - {series: 'coord_commit_delay_seconds_count{job="c", instance="n1"}', values: 0+100x5 500x20}
      - {series: 'coord_commit_delay_seconds_bucket{job="c", instance="n2", le="0.1"}', values: 0x5 89+89x20}
      - {series: 'coord_commit_delay_seconds_bucket{job="c", instance="n2", le="0.25"}', values: 0x5 100+100x20}
      - {series: 'coord_commit_delay_seconds_bucket{job="c", instance="n2", le="+Inf"}', values: 0x5 100+100x20}
      - {series: 'coord_commit_delay_seconds_count{job="c", instance="n2"}', values: 0x5 100+100x20}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples: [{labels: '{alertname="CoordLeaderSaturated"}', value: 1}]

  - name: 9% of slow writes, a nearly idle cluster and a short burst do not fire CoordLeaderSaturated
    interval: 1m
    input_series:
      - {series: 'coord_commit_delay_seconds_bucket{job="busy", instance="n1", le="0.1"}', values: 0+91x20}
      - {series: 'coord_commit_delay_seconds_bucket{job="busy", instance="n1", le="0.25"}', values: 0+100x20}
      - {series: 'coord_commit_delay_seconds_bucket{job="busy", instance="n1", le="+Inf"}', values: 0+100x20}
      - {series: 'coord_commit_delay_seconds_count{job="busy", instance="n1"}', values: 0+100x20}
      - {series: 'coord_commit_delay_seconds_bucket{job="idle", instance="n1", le="0.1"}', values: 0x20}
      - {series: 'coord_commit_delay_seconds_bucket{job="idle", instance="n1", le="0.25"}', values: 0+10x20}
      - {series: 'coord_commit_delay_seconds_bucket{job="idle", instance="n1", le="+Inf"}', values: 0+10x20}
      - {series: 'coord_commit_delay_seconds_count{job="idle", instance="n1"}', values: 0+10x20}
      - {series: 'coord_commit_delay_seconds_bucket{job="burst", instance="n1", le="0.1"}', values: 0x3 100+100x16}
      - {series: 'coord_commit_delay_seconds_bucket{job="burst", instance="n1", le="0.25"}', values: 0+100x20}
      - {series: 'coord_commit_delay_seconds_bucket{job="burst", instance="n1", le="+Inf"}', values: 0+100x20}
      - {series: 'coord_commit_delay_seconds_count{job="burst", instance="n1"}', values: 0+100x20}
    promql_expr_test:
      - expr: max_over_time(ALERTS{alertstate="firing"}[20m])
        eval_time: 20m
        exp_samples: []

  - name: CoordSlowWalSync fires
    interval: 1m
    input_series:
      - {series: 'coord_wal_sync_duration_seconds_bucket{job="c", instance="n1", le="0.1"}', values: 0+10x40}
      - {series: 'coord_wal_sync_duration_seconds_bucket{job="c", instance="n1", le="10.0"}', values: 0+20x40}
      - {series: 'coord_wal_sync_duration_seconds_bucket{job="c", instance="n1", le="+Inf"}', values: 0+20x40}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples: [{labels: '{alertname="CoordSlowWalSync"}', value: 1}]

  - name: CoordEventLoopLag fires
    interval: 1m
    input_series:
      - {series: 'coord_event_loop_lag_seconds_bucket{job="c", instance="n1", le="0.1"}', values: 0+10x40}
      - {series: 'coord_event_loop_lag_seconds_bucket{job="c", instance="n1", le="10.0"}', values: 0+20x40}
      - {series: 'coord_event_loop_lag_seconds_bucket{job="c", instance="n1", le="+Inf"}', values: 0+20x40}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples: [{labels: '{alertname="CoordEventLoopLag"}', value: 1}]

  - name: CoordNodeAlarm fires
    interval: 1m
    input_series:
      - {series: 'coord_alarm{job="c", instance="n1", alarm="DISK_FULL"}', values: 1x10}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="CoordNodeAlarm"}', value: 1}]

  - name: CoordNodeDegraded fires
    interval: 1m
    input_series:
      - {series: 'coord_alarm{job="c", instance="n1", alarm="DISK_SLOW"}', values: 1x3 0 1x6}
      - {series: 'coord_alarm{job="c", instance="n2", alarm="CLIENT_PORT_UNREACHABLE"}', values: 1x10}
      - {series: 'coord_alarm{job="c", instance="n3", alarm="CLOCK_WRONG"}', values: 1x10}
      - {series: 'coord_alarm{job="c", instance="brief", alarm="DISK_SLOW"}', values: 0x4 1 1 0x4}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples: [{labels: '{alertname="CoordNodeDegraded"}', value: 3}]

  - name: CoordQuotaNearlyFull fires
    interval: 1m
    input_series:
      - {series: 'coord_quota_used_bytes{job="c", instance="n1", resource="disk"}', values: 85x20}
      - {series: 'coord_quota_limit_bytes{job="c", instance="n1", resource="disk"}', values: 100x20}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples: [{labels: '{alertname="CoordQuotaNearlyFull"}', value: 1}]

  - name: CoordObjectLimitNear fires
    interval: 1m
    input_series:
      - {series: 'coord_objects_used_ratio{job="c", instance="n1", kind="queues"}', values: 0.8x20}
      - {series: 'coord_objects_used_ratio{job="c", instance="n1", kind="topics"}', values: 0.7x20}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples: [{labels: '{alertname="CoordObjectLimitNear"}', value: 1}]

  - name: CoordIdempotencyKeysEvicted fires
    interval: 1m
    input_series:
      - {series: 'coord_idempotency_keys_evicted_total{job="c", instance="n1", reason="memory"}', values: 0x3 50x10}
      - {series: 'coord_idempotency_keys_evicted_total{job="c", instance="n1", reason="queue"}', values: 7x14}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{alertname="CoordIdempotencyKeysEvicted"}', value: 1}]

  - name: CoordQuotaExceeded fires
    interval: 1m
    input_series:
      - {series: 'coord_quota_exceeded{job="c", instance="n1", resource="memory"}', values: 1x10}
      - {series: 'coord_is_leader{job="c", instance="n1"}', values: 1x10}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: [{labels: '{alertname="CoordQuotaExceeded"}', value: 1}]

  - name: CoordBackupFailing fires
    interval: 1m
    input_series:
      - {series: 'coord_alarm{job="c", instance="n1", alarm="BACKUP_FAILED"}', values: 1x20}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 18m
        exp_samples: [{labels: '{alertname="CoordBackupFailing"}', value: 1}]

  - name: CoordBackupUnencrypted fires
    interval: 1m
    input_series:
      - {series: 'coord_alarm{job="c", instance="n1", alarm="BACKUP_UNENCRYPTED"}', values: 0x80}
      # n3 leads for a few minutes, and is then shut down.
      - {series: 'coord_alarm{job="c", instance="n3", alarm="BACKUP_UNENCRYPTED"}', values: 0x4 1x5 stale}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: [{labels: '{alertname="CoordBackupUnencrypted"}', value: 1}]
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: '{alertname="CoordBackupUnencrypted"}', value: 1}]
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 75m
        exp_samples: []

  - name: CoordBackupForked fires
    interval: 1m
    input_series:
      - {series: 'coord_alarm{job="c", instance="n1", alarm="BACKUP_FORKED"}', values: 1x10}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{alertname="CoordBackupForked"}', value: 1}]

  - name: CoordBackupMoved fires
    interval: 1m
    input_series:
      - {series: 'coord_alarm{job="c", instance="n1", alarm="BACKUP_MOVED"}', values: 1x10}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{alertname="CoordBackupMoved"}', value: 1}]

  - name: CoordBackupOverdue fires
    interval: 1m
    input_series:
      - {series: 'coord_backup_interval_seconds{job="c", instance="n1"}', values: 3600x40}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 33m
        exp_samples: [{labels: '{alertname="CoordBackupOverdue"}', value: 1}]

  - name: CoordBackupLogBehind fires
    interval: 1m
    input_series:
      - {series: 'coord_backup_log_interval_seconds{job="c", instance="n1"}', values: 10x45}
      - {series: 'coord_backup_log_interval_seconds{job="d", instance="n1"}', values: 0x45}
      - {series: 'coord_backup_restorable_age_seconds{job="c", instance="n1", moment="first"}', values: 9000x30}
      - {series: 'coord_backup_restorable_age_seconds{job="c", instance="n1", moment="last"}', values: 9x9 69+60x9 9x9 stale}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 18m
        exp_samples: [{labels: '{alertname="CoordBackupLogBehind"}', value: 1}]
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing"})  # the leader knows no period
        eval_time: 40m
        exp_samples: [{labels: '{alertname="CoordBackupLogBehind"}', value: 1}]

  - name: CoordHistoryFailing fires
    interval: 1m
    input_series:
      - {series: 'coord_history_failing{job="c", instance="n1"}', values: 1x20}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples: [{labels: '{alertname="CoordHistoryFailing"}', value: 1}]

  - name: CoordCertificateExpiresSoon fires
    interval: 1m
    input_series:
      - {series: 'coord_certificate_expiry_timestamp_seconds{job="c", instance="n1", certificate="node"}', values: 600000x20}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples: [{labels: '{alertname="CoordCertificateExpiresSoon"}', value: 1}]

  - name: CoordTokenExpiresSoon fires in the last three days, across a failover, until there is a new token
    interval: 1m
    input_series:
      - {series: 'coord_token_expiry_timestamp_seconds{job="c", instance="n1"}', values: 260100x19 stale}
      - {series: 'coord_token_expiry_timestamp_seconds{job="c", instance="n2"}', values: _x20 260100x10 2592000x5}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[24m]))
        eval_time: 24m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 27m
        exp_samples: [{labels: '{alertname="CoordTokenExpiresSoon"}', value: 1}]
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 33m
        exp_samples: []

  - name: CoordAuthenticationFailing fires while one program fails every five minutes
    interval: 1m
    input_series:
      - {series: 'coord_requests_total{job="c", instance="n1", code="UNAUTHENTICATED", reason="UNAUTHENTICATED"}', values: 1x4 2x4 3x4 4x4 5x4 6x15}
      - {series: 'coord_requests_total{job="c", instance="n1", code="OK"}', values: 0+60000x40}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 22m
        exp_samples: [{labels: '{alertname="CoordAuthenticationFailing"}', value: 1}]
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: []

  - name: two bursts of wrong passwords, or failures between nodes, are not failing callers
    interval: 1m
    input_series:
      - {series: 'coord_requests_total{job="c", instance="n1", code="UNAUTHENTICATED", reason="UNAUTHENTICATED"}', values: 1x2 50x5 99x30}
      - {series: 'coord_requests_total{job="c", instance="n1", code="UNAUTHENTICATED", reason="UNKNOWN_FORWARDER"}', values: 0+1x30}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples: []

  - name: CoordBackupOverdue fires while a node without backup settings leads
    interval: 1m
    input_series:
      - {series: 'coord_backup_interval_seconds{job="c", instance="n1"}', values: 60x4 stale _x49 60x5}
      - {series: 'coord_backup_age_seconds{job="c", instance="n1"}', values: 30x4 stale _x49 30x5}
      - {series: 'coord_backup_interval_seconds{job="c", instance="n2"}', values: _x5 0 60x48 stale}
      - {series: 'coord_backup_age_seconds{job="c", instance="n2"}', values: _x5 90+60x49 stale}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{alertname="CoordBackupOverdue"}', value: 1}]
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 57m
        exp_samples: []

  - name: CoordBacklogWithoutWorkers fires across a failover
    interval: 1m
    input_series:
      - {series: 'coord_queue_unserved_tasks{job="c", instance="n1", queue="q"}', values: 3 3 3 stale}
      - {series: 'coord_queue_unserved_tasks{job="c", instance="n2", queue="q"}', values: _ _ _ 3x10}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{alertname="CoordBacklogWithoutWorkers"}', value: 1}]

  - name: CoordBacklogOld fires
    interval: 1m
    input_series:
      - {series: 'coord_queue_oldest_ready_age_seconds{job="c", instance="n1", queue="q"}', values: 2000+60x20}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples: [{labels: '{alertname="CoordBacklogOld"}', value: 1}]

  - name: CoordTasksParked fires
    interval: 1m
    input_series:
      - {series: 'coord_queue_parked_tasks{job="c", instance="n1", queue="q"}', values: 2x20}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples: [{labels: '{alertname="CoordTasksParked"}', value: 1}]

  - name: CoordParkedTaskBlocksKey fires
    interval: 1m
    input_series:
      - {series: 'coord_queue_parked_keys{job="c", instance="n1", queue="q"}', values: 2x20}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{alertname="CoordParkedTaskBlocksKey"}', value: 1}]

  - name: CoordTasksDying fires
    interval: 1m
    input_series:
      - {series: 'coord_queue_died_total{job="c", instance="n1", queue="q"}', values: 0+2x20}
      - {series: 'coord_queue_completed_total{job="c", instance="n1", queue="q"}', values: 0+10x20}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{alertname="CoordTasksDying"}', value: 1}]

  - name: CoordWorkflowsFailing fires
    interval: 1m
    input_series:
      - {series: 'coord_workflow_ended_total{job="c", instance="n1", workflow="w", state="failed"}', values: 0+2x20}
      - {series: 'coord_workflow_ended_total{job="c", instance="n1", workflow="w", state="completed"}', values: 0+8x20}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{alertname="CoordWorkflowsFailing"}', value: 1}]

  - name: CoordBudgetNearlySpent fires
    interval: 1m
    input_series:
      - {series: 'coord_limit_budget_used_ratio{job="c", instance="n1", limit="l"}', values: 0.95x10}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{alertname="CoordBudgetNearlySpent"}', value: 1}]

  - name: CoordMessagesUnprocessed fires for dead letters and for new misses
    interval: 1m
    input_series:
      - {series: 'coord_topic_dead_letters{job="c", instance="n1", topic="dead"}', values: 2x20}
      - {series: 'coord_topic_missed_total{job="c", instance="n1", topic="slow"}', values: 0+1x20}
      - {series: 'coord_topic_dead_letters{job="c", instance="n1", topic="fine"}', values: 0x20}
      - {series: 'coord_topic_missed_total{job="c", instance="n1", topic="fine"}', values: 7x20}
    promql_expr_test:
      - expr: group by (alertname, topic) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="CoordMessagesUnprocessed", topic="dead"}', value: 1}
          - {labels: '{alertname="CoordMessagesUnprocessed", topic="slow"}', value: 1}

  - name: CoordSubscriptionBehind names the subscription
    interval: 1m
    input_series:
      - {series: 'coord_subscription_behind_seconds{job="c", instance="n1", topic="orders", subscription="bill"}', values: 90000x20}
    promql_expr_test:
      - expr: group by (alertname, topic, subscription) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="CoordSubscriptionBehind", topic="orders", subscription="bill"}', value: 1}]

  - name: CoordEventsDropped fires for one new drop
    interval: 1m
    input_series:
      - {series: 'coord_queue_events_dropped_total{job="c", instance="n1", queue="q"}', values: 0x4 1x15}
      - {series: 'coord_queue_events_dropped_total{job="c", instance="n1", queue="old"}', values: 7x20}
    promql_expr_test:
      - expr: group by (alertname, queue) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="CoordEventsDropped", queue="q"}', value: 1}]

  - name: CoordCircuitBreakerOpen fires
    interval: 1m
    input_series:
      - {series: 'coord_limit_breaker_open{job="c", instance="n1", limit="l"}', values: 1x20}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples: [{labels: '{alertname="CoordCircuitBreakerOpen"}', value: 1}]

  - name: CoordWorkerStuck fires
    interval: 1m
    input_series:
      - {series: 'coord_worker_stuck_slots{job="w", instance="w1"}', values: 1x20}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples: [{labels: '{alertname="CoordWorkerStuck"}', value: 1}]

  - name: an election and a member that only one node cannot reach are no incidents
    interval: 1m
    input_series:
      - {series: 'coord_has_leader{job="c", instance="n1"}', values: 1x3 0 1x6}
      - {series: 'coord_has_leader{job="c", instance="n2"}', values: 0x10}
      - {series: 'coord_raft_peer_connected{job="c", instance="n1", peer="n3"}', values: 0x10}
      - {series: 'coord_raft_peer_connected{job="c", instance="n2", peer="n3"}', values: 1x10}
      - {series: 'up{job="other", instance="x"}', values: 0x10}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: []

  - name: callers' mistakes, paused queues and a follower's quota are no incidents
    interval: 1m
    input_series:
      - {series: 'coord_requests_total{job="c", instance="n1", code="NOT_FOUND"}', values: 0+50x20}
      - {series: 'coord_queue_oldest_ready_age_seconds{job="c", instance="n1", queue="q"}', values: 9000x20}
      - {series: 'coord_queue_paused{job="c", instance="n1", queue="q"}', values: 1x20}
      - {series: 'coord_quota_exceeded{job="c", instance="n2", resource="disk"}', values: 1x20}
      - {series: 'coord_is_leader{job="c", instance="n2"}', values: 0x20}
      - {series: 'coord_queue_died_total{job="c", instance="n1", queue="q"}', values: 7x20}
      - {series: 'coord_queue_completed_total{job="c", instance="n1", queue="q"}', values: 9x20}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []

  - name: a recent backup, or no schedule, is no incident
    interval: 1m
    input_series:
      - {series: 'coord_backup_interval_seconds{job="c", instance="n1"}', values: 3600x40}
      - {series: 'coord_backup_age_seconds{job="c", instance="n1"}', values: 1200+60x40}
      - {series: 'coord_backup_interval_seconds{job="d", instance="n1"}', values: 0x40}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: []

  - name: an old backup is overdue
    interval: 1m
    input_series:
      - {series: 'coord_backup_interval_seconds{job="c", instance="n1"}', values: 3600x40}
      - {series: 'coord_backup_age_seconds{job="c", instance="n1"}', values: 8000+60x40}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="CoordBackupOverdue"}', value: 1}]

  - name: An outage alerts until it ends
    interval: 1m
    input_series:
      - {series: 'coord_has_leader{job="c", instance="n1"}', values: 1 stale _x478 1x10}
      - {series: 'up{job="c", instance="n1"}', values: 1 0x478 1x10}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7h
        exp_samples:
          - {labels: '{alertname="CoordClusterUnreachable"}', value: 1}
          - {labels: '{alertname="CoordScrapeFailing"}', value: 1}
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 485m
        exp_samples: []

  - name: A retired cluster stops alerting
    interval: 1m
    input_series:
      - {series: 'coord_has_leader{job="c", instance="n1"}', values: 1 stale}
      - {series: 'up{job="c", instance="n1"}', values: 1 stale}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7h
        exp_samples: []

  - name: A leader's restart does not delay CoordBackupFailing
    interval: 1m
    input_series:
      - {series: 'coord_alarm{job="c", instance="n1", alarm="BACKUP_FAILED"}', values: 1x8 0 1x10}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - {labels: '{alertname="CoordBackupFailing"}', value: 1}

  - name: CoordDiskFilling fires on a trend
    interval: 1m
    input_series:
      - {series: 'coord_disk_free_bytes{job="c", instance="n1"}', values: 50000000000-100000000x120}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - {labels: '{alertname="CoordDiskFilling"}', value: 1}

  - name: CoordDiskFilling fires on little space
    interval: 1m
    input_series:
      - {series: 'coord_disk_free_bytes{job="c", instance="n1"}', values: 500000000x20 50000000000x90}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="CoordDiskFilling"}', value: 1}
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 100m
        exp_samples: []

  - name: A new node's first gigabytes and a short burst do not fire CoordDiskFilling
    interval: 1m
    input_series:
      - {series: 'coord_disk_free_bytes{job="c", instance="n1"}', values: 20000000000-25000000x60 18500000000x60}
      - {series: 'coord_disk_free_bytes{job="c", instance="n2"}', values: 5000000000x50 4700000000x70}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 80m
        exp_samples: []

  - name: Cancelled streams and a rolling restart fire nothing
    interval: 1m
    input_series:
      - {series: 'coord_requests_total{job="c", instance="n1", code="CANCELLED"}', values: 0+100x20}
      - {series: 'coord_requests_total{job="c", instance="n1", code="UNAVAILABLE"}', values: 0+100x3 300x16}
      - {series: 'coord_leader_changes_total{job="c", instance="n1"}', values: 7 8 1 2x17}
    promql_expr_test:
      - expr: max_over_time(ALERTS{alertstate="firing"}[20m])
        eval_time: 20m
        exp_samples: []

  - name: CoordMemoryGrowing fires for a leak, also under the log's sawtooth, until a restart
    interval: 5m
    input_series:
      - {series: 'process_resident_memory_bytes{job="c", instance="n1"}', values: 500e6+1e6x160 100e6x20}
      - {series: 'coord_quota_used_bytes{job="c", instance="n1", resource="memory"}', values: 10e6x180}
      - {series: 'coord_quota_used_bytes{job="c", instance="n1", resource="disk"}', values: 9e9x180}
      - series: 'process_resident_memory_bytes{job="c", instance="n2"}'
        values: 600e6+9e6x17 610e6+9e6x17 620e6+9e6x17 630e6+9e6x17 640e6+9e6x17 650e6+9e6x17 660e6+9e6x17
      - {series: 'coord_quota_used_bytes{job="c", instance="n2", resource="memory"}', values: 10e6x125}
    promql_expr_test:
      - expr: group by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 8h
        exp_samples:
          - {labels: '{alertname="CoordMemoryGrowing", instance="n1"}', value: 1}
          - {labels: '{alertname="CoordMemoryGrowing", instance="n2"}', value: 1}
      - expr: ALERTS{alertstate="firing", instance="n1"}
        eval_time: 14h
        exp_samples: []

  - name: Memory that has an explanation does not fire CoordMemoryGrowing
    interval: 5m
    input_series:
      # The state grows.
      - {series: 'process_resident_memory_bytes{job="c", instance="state"}', values: 600e6+20e6x120}
      - {series: 'coord_quota_used_bytes{job="c", instance="state", resource="memory"}', values: 200e6+10e6x120}
      # The state shrinks, and the allocator keeps the memory.
      - {series: 'process_resident_memory_bytes{job="c", instance="drained"}', values: 2e9+1e6x120}
      - {series: 'coord_quota_used_bytes{job="c", instance="drained", resource="memory"}', values: 1e9-50e6x19 0x100}
      # Caches fill.
      - {series: 'process_resident_memory_bytes{job="c", instance="caches"}', values: 100e6+2e6x120}
      - {series: 'coord_quota_used_bytes{job="c", instance="caches", resource="memory"}', values: 1e6x120}
      # The node restarts, and returns to its size.
      - {series: 'process_resident_memory_bytes{job="c", instance="restarted"}', values: 900e6x30 stale _ 80e6+205e6x4 900e6x82}
      - {series: 'coord_quota_used_bytes{job="c", instance="restarted", resource="memory"}', values: 1e6x120}
      # The log grows until each snapshot.
      - series: 'process_resident_memory_bytes{job="c", instance="sawtooth"}'
        values: 600e6+9e6x17 600e6+9e6x17 600e6+9e6x17 600e6+9e6x17 600e6+9e6x17 600e6+9e6x17 600e6+9e6x17
      - {series: 'coord_quota_used_bytes{job="c", instance="sawtooth", resource="memory"}', values: 1e6x120}
      # The node becomes the leader.
      - {series: 'process_resident_memory_bytes{job="c", instance="elected"}', values: 600e6x60 900e6x60}
      - {series: 'coord_quota_used_bytes{job="c", instance="elected", resource="memory"}', values: 1e6x120}
      # It is not a node.
      - {series: 'process_resident_memory_bytes{job="c", instance="worker"}', values: 600e6+20e6x120}
    promql_expr_test:
      - expr: max_over_time(ALERTS{alertstate="firing"}[10h])
        eval_time: 10h
        exp_samples: []
