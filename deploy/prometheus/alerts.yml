# Alerts for coord. Each cluster needs its own `job` label. Test changes with:
#   promtool test rules alerts_test.yml
groups:
  - name: coord-availability
    rules:
      - alert: CoordNoLeader
        expr: max by (job) (coord_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster has no leader and accepts no writes."
          runbook: docs/operations/alerts.md#coordnoleader

      # This rule and CoordScrapeFailing read their own ALERTS series to outlast the six hours.
      - alert: CoordClusterUnreachable
        expr: |
          group by (job) (
            max_over_time(coord_has_leader[6h])
            or (up and on (job) max_over_time(ALERTS{alertname="CoordClusterUnreachable"}[6h]))
          )
          unless group by (job) (coord_has_leader)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No node of the cluster can be scraped."
          runbook: docs/operations/alerts.md#coordclusterunreachable

      - alert: CoordMemberDown
        expr: max by (job, peer) (coord_raft_peer_connected) == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "No node can reach member {{ $labels.peer }}."
          runbook: docs/operations/alerts.md#coordmemberdown

      - alert: CoordScrapeFailing
        expr: |
          up == 0 and on (job, instance) (
            max_over_time(coord_has_leader[6h])
            or max_over_time(ALERTS{alertname="CoordScrapeFailing"}[6h])
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} cannot be scraped."
          runbook: docs/operations/alerts.md#coordscrapefailing

      - alert: CoordNodeNotReady
        expr: coord_ready == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} has not been ready for 10 minutes."
          runbook: docs/operations/alerts.md#coordnodenotready

      - alert: CoordFrequentLeaderChanges
        expr: max by (job) (increase(coord_leader_changes_total[15m])) > 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The leader changes frequently."
          runbook: docs/operations/alerts.md#coordfrequentleaderchanges

      - alert: CoordOnHold
        expr: max by (job) (coord_on_hold) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The restored cluster is still on hold and assigns no tasks."
          runbook: docs/operations/alerts.md#coordonhold

  - name: coord-performance
    rules:
      - alert: CoordRequestErrors
        expr: |
          sum by (job) (
            rate(coord_requests_total{code=~"UNAVAILABLE|UNKNOWN|INTERNAL|DATA_LOSS"}[5m])
            or rate(coord_requests_total{reason=~"BUSY|OUTCOME_UNKNOWN"}[5m])
          ) / sum by (job) (rate(coord_requests_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of requests fail because of the cluster."
          runbook: docs/operations/alerts.md#coordrequesterrors

      - alert: CoordSlowRequests
        expr: |
          histogram_quantile(0.99,
            sum by (job, le) (rate(coord_request_duration_seconds_bucket[5m]))
          ) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "1% of requests take longer than {{ $value | humanizeDuration }}."
          runbook: docs/operations/alerts.md#coordslowrequests

      - alert: CoordLeaderSaturated
        # Summed over the nodes, so that a change of leader does not reset the alert.
        expr: |
          histogram_quantile(0.9,
            sum by (job, le) (rate(coord_commit_delay_seconds_bucket[5m]))
          ) > 0.1
          and sum by (job) (increase(coord_commit_delay_seconds_count[5m])) >= 100
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "10% of writes take longer than {{ $value | humanizeDuration }} to commit."
          runbook: docs/operations/alerts.md#coordleadersaturated

      - alert: CoordSlowWalSync
        expr: histogram_quantile(0.99, rate(coord_wal_sync_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow."
          runbook: docs/operations/alerts.md#coordslowwalsync

      - alert: CoordEventLoopLag
        expr: histogram_quantile(0.99, rate(coord_event_loop_lag_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} is overloaded or starved of CPU."
          runbook: docs/operations/alerts.md#coordeventlooplag

      # A node needs at most three times its state, plus 500 MB. This one is above that, and its lowest
      # memory in two hours has risen twice in a row. Snapshots, restarts and single steps do not do that.
      - alert: CoordMemoryGrowing
        expr: |
          min_over_time(process_resident_memory_bytes[2h])
            > min_over_time(process_resident_memory_bytes[2h] offset 2h) + 1e6
          and min_over_time(process_resident_memory_bytes[2h] offset 2h)
            > min_over_time(process_resident_memory_bytes[2h] offset 4h) + 1e6
          and on (job, instance)
            min by (job, instance) (min_over_time(process_resident_memory_bytes[2h]))
            > 3 * max by (job, instance) (max_over_time(coord_quota_used_bytes{resource="memory"}[1d])) + 500e6
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} uses {{ $value | humanize }}B of memory, more than its state explains, and keeps growing."
          runbook: docs/operations/alerts.md#coordmemorygrowing

  - name: coord-storage
    rules:
      - alert: CoordNodeAlarm
        expr: coord_alarm{alarm!~"BACKUP_FAILED|BACKUP_FORKED|BACKUP_MOVED|BACKUP_UNENCRYPTED|DISK_SLOW|CLIENT_PORT_UNREACHABLE|CLOCK_WRONG"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.instance }} reports {{ $labels.alarm }}."
          runbook: docs/operations/alerts.md#coordnodealarm

      - alert: CoordNodeDegraded
        expr: |
          max_over_time(coord_alarm{alarm=~"DISK_SLOW|CLIENT_PORT_UNREACHABLE|CLOCK_WRONG"}[2m]) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} reports {{ $labels.alarm }}."
          runbook: docs/operations/alerts.md#coordnodedegraded

      - alert: CoordDiskFilling
        expr: |
          coord_disk_free_bytes < 2 ^ 30
          or (
            coord_disk_free_bytes
            and predict_linear(coord_disk_free_bytes[6h], 86400) < 0
            and coord_disk_free_bytes offset 1h
            and coord_disk_free_bytes < 0.9 * max_over_time(coord_disk_free_bytes[6h])
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is filling: {{ $value | humanize1024 }}B are free."
          runbook: docs/operations/alerts.md#coorddiskfilling

      - alert: CoordQuotaNearlyFull
        expr: max by (job, resource) (coord_quota_used_bytes / coord_quota_limit_bytes) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.resource }} quota is {{ $value | humanizePercentage }} full."
          runbook: docs/operations/alerts.md#coordquotanearlyfull

      - alert: CoordObjectLimitNear
        expr: max by (job, kind) (coord_objects_used_ratio) >= 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The number of {{ $labels.kind }} is at {{ $value | humanizePercentage }} of its limit."
          runbook: docs/operations/alerts.md#coordobjectlimitnear

      - alert: CoordIdempotencyKeysEvicted
        expr: max by (job, reason) (increase(coord_idempotency_keys_evicted_total[1h])) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Idempotency keys were evicted ({{ $labels.reason }}), so a late retry can run twice."
          runbook: docs/operations/alerts.md#coordidempotencykeysevicted

      - alert: CoordQuotaExceeded
        expr: |
          max by (job, resource) (
            coord_quota_exceeded and on (job, instance) coord_is_leader == 1
          ) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.resource }} quota is used up, so new work is rejected."
          runbook: docs/operations/alerts.md#coordquotaexceeded

      - alert: CoordBackupFailing
        expr: max by (job) (max_over_time(coord_alarm{alarm="BACKUP_FAILED"}[3m])) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Scheduled backups are failing."
          runbook: docs/operations/alerts.md#coordbackupfailing

      - alert: CoordBackupForked
        expr: max by (job) (max_over_time(coord_alarm{alarm="BACKUP_FORKED"}[3m])) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A copy of the cluster has written to its backup destination."
          runbook: docs/operations/alerts.md#coordbackupforked

      - alert: CoordBackupMoved
        expr: max by (job) (max_over_time(coord_alarm{alarm="BACKUP_MOVED"}[3m])) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "All nodes have moved, so the cluster may be a copy."
          runbook: docs/operations/alerts.md#coordbackupmoved

      # A restart ends the alarm, even if the node still has no key.
      - alert: CoordBackupUnencrypted
        expr: max by (job) (max_over_time(coord_alarm{alarm="BACKUP_UNENCRYPTED"}[1h])) == 1
        labels: {severity: critical}
        annotations:
          summary: "A node has led without the key of the encrypted backups."
          runbook: docs/operations/alerts.md#coordbackupunencrypted

      - alert: CoordBackupOverdue
        expr: |
          max by (job) (
            (coord_backup_interval_seconds > 0)
            unless (coord_backup_age_seconds < 2 * coord_backup_interval_seconds + 600)
          )
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "There is no recent backup."
          runbook: docs/operations/alerts.md#coordbackupoverdue

      - alert: CoordBackupLogBehind
        expr: |
          max by (job) (coord_backup_log_interval_seconds) > 0
          unless
          min by (job) (coord_backup_restorable_age_seconds{moment="last"})
            < 2 * max by (job) (coord_backup_log_interval_seconds) + 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Continuous backup has fallen behind, so recent writes cannot be restored."
          runbook: docs/operations/alerts.md#coordbackuplogbehind

      - alert: CoordHistoryFailing
        expr: coord_history_failing == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} cannot record the run history."
          runbook: docs/operations/alerts.md#coordhistoryfailing

      - alert: CoordCertificateExpiresSoon
        expr: coord_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires soon."
          runbook: docs/operations/alerts.md#coordcertificateexpiressoon

  - name: coord-authentication
    rules:
      - alert: CoordTokenExpiresSoon
        expr: min by (job) (coord_token_expiry_timestamp_seconds) - time() < 3 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A user's last token expires in {{ $value | humanizeDuration }}."
          runbook: docs/operations/alerts.md#coordtokenexpiressoon

      - alert: CoordAuthenticationFailing
        # The range spans the five minutes for which Kubernetes delays a crashing pod's restart.
        expr: sum by (job) (rate(coord_requests_total{reason="UNAUTHENTICATED"}[7m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Callers keep failing to authenticate."
          runbook: docs/operations/alerts.md#coordauthenticationfailing

  - name: coord-work
    rules:
      - alert: CoordBacklogWithoutWorkers
        expr: max by (job, ns, queue) (coord_queue_unserved_tasks) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} has tasks but no workers."
          runbook: docs/operations/alerts.md#coordbacklogwithoutworkers

      - alert: CoordBacklogOld
        expr: |
          max by (job, ns, queue) (
            coord_queue_oldest_ready_age_seconds unless coord_queue_paused > 0
          ) > 1800
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A task in queue {{ $labels.queue }} has waited {{ $value | humanizeDuration }}."
          runbook: docs/operations/alerts.md#coordbacklogold

      - alert: CoordTasksParked
        expr: max by (job, ns, queue) (coord_queue_parked_tasks) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} has tasks that the deployed code cannot continue."
          runbook: docs/operations/alerts.md#coordtasksparked

      - alert: CoordParkedTaskBlocksKey
        expr: max by (job, ns, queue) (coord_queue_parked_keys) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} has parked tasks that block ordered keys or mailboxes."
          runbook: docs/operations/alerts.md#coordparkedtaskblockskey

      - alert: CoordTasksDying
        expr: |
          sum by (job, ns, queue) (rate(coord_queue_died_total[15m]))
          > 0.1 * sum by (job, ns, queue) (rate(coord_queue_completed_total[15m]))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Tasks in queue {{ $labels.queue }} are failing permanently."
          runbook: docs/operations/alerts.md#coordtasksdying

      - alert: CoordWorkflowsFailing
        expr: |
          sum by (job, ns, workflow) (rate(coord_workflow_ended_total{state=~"failed|timed_out"}[15m]))
          > 0.1 * sum by (job, ns, workflow) (rate(coord_workflow_ended_total[15m]))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Runs of workflow {{ $labels.workflow }} are failing."
          runbook: docs/operations/alerts.md#coordworkflowsfailing

      - alert: CoordSchedulesBlocked
        expr: max by (job) (coord_schedules_blocked) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The cluster refuses the runs of a schedule."
          runbook: docs/operations/alerts.md#coordschedulesblocked

      - alert: CoordMessagesUnprocessed
        expr: |
          max by (job, ns, topic) (coord_topic_dead_letters) > 0
          or sum by (job, ns, topic) (increase(coord_topic_missed_total[1h])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A subscription of topic {{ $labels.topic }} has dead letters or missed messages."
          runbook: docs/operations/alerts.md#coordmessagesunprocessed

      - alert: CoordSubscriptionBehind
        expr: max by (job, ns, topic, subscription) (coord_subscription_behind_seconds) > 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Subscription {{ $labels.subscription }} of topic {{ $labels.topic }} is more than a day behind."
          runbook: docs/operations/alerts.md#coordsubscriptionbehind

      - alert: CoordEventsDropped
        expr: sum by (job, ns, queue) (increase(coord_queue_events_dropped_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} has dropped events, so no one was notified of them."
          runbook: docs/operations/alerts.md#coordeventsdropped

      - alert: CoordBudgetNearlySpent
        expr: max by (job, ns, limit) (coord_limit_budget_used_ratio) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Budget {{ $labels.limit }} is {{ $value | humanizePercentage }} spent."
          runbook: docs/operations/alerts.md#coordbudgetnearlyspent

      - alert: CoordCircuitBreakerOpen
        expr: max by (job, ns, limit) (coord_limit_breaker_open) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The circuit breaker of {{ $labels.limit }} has been open for 10 minutes."
          runbook: docs/operations/alerts.md#coordcircuitbreakeropen

      - alert: CoordWorkerStuck
        expr: coord_worker_stuck_slots > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Worker {{ $labels.instance }} has handlers that ignore their cancellation."
          runbook: docs/operations/alerts.md#coordworkerstuck
