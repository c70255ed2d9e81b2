# Prometheus alert rules for a Cairn cluster whose nodes are scraped by the job "cairn".
# The annotation runbook names the section of the manual that says what to do.
groups:
  - name: cairn-availability
    rules:
      - alert: CairnNodeDown
        expr: up{job="cairn"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not respond."
          runbook: docs/operations/on-call.md#a-node-is-dead
      - alert: CairnNoQuorum
        expr: cairn_node_has_quorum == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot reach a quorum."
          runbook: docs/operations/on-call.md#a-node-is-dead
      - alert: CairnRangesUnavailable
        expr: cairn_cluster_ranges_unavailable > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} ranges have lost their quorum."
          runbook: docs/operations/on-call.md#a-node-is-dead
      - alert: CairnRangesUnderReplicated
        expr: cairn_cluster_ranges_under_replicated > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} ranges still have a replica on a dead node."
          runbook: docs/operations/on-call.md#a-node-is-dead
      - alert: CairnReplicaDamaged
        expr: cairn_replicas_damaged > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has a damaged replica."
          runbook: docs/operations/on-call.md#a-replica-is-damaged
      - alert: CairnCertificateExpires
        expr: >-
          cairn_node_certificate_expiry_timestamp_seconds - time() < 14 * 86400
          or cairn_ca_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within 14 days."
          runbook: docs/operations/on-call.md#a-resource-runs-out

  - name: cairn-resources
    rules:
      - alert: CairnDiskLow
        expr: cairn_disk_free_bytes / cairn_disk_size_bytes < 0.15
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its disk free."
          runbook: docs/operations/on-call.md#the-disk-fills-up
      - alert: CairnDiskSlow
        expr: histogram_quantile(0.99, rate(cairn_log_sync_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "One in a hundred log syncs on {{ $labels.instance }} takes over 100 ms."
          runbook: docs/operations/on-call.md#a-node-is-slow
      - alert: CairnWriteStall
        expr: avg_over_time(cairn_rocksdb_write_stall[5m]) > 0.2
        labels: { severity: warning }
        annotations:
          summary: "Compactions on {{ $labels.instance }} do not keep up with writes."
          runbook: docs/operations/on-call.md#a-node-is-slow
      - alert: CairnMemoryHigh
        expr: cairn_process_resident_memory_bytes / cairn_process_memory_limit_bytes > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory."
          runbook: docs/operations/on-call.md#a-resource-runs-out
      - alert: CairnOpenFilesHigh
        expr: cairn_process_open_fds / cairn_process_max_fds > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is near its limit on open files."
          runbook: docs/operations/on-call.md#a-resource-runs-out

  - name: cairn-sql
    rules:
      - alert: CairnErrorRateHigh
        expr: sum(rate(cairn_sql_errors_total[5m])) > 0.05 * sum(rate(cairn_sql_statements_total[5m])) + 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "More than 5 % of the statements fail."
          runbook: docs/operations/on-call.md#statements-fail
      - alert: CairnInternalErrors
        expr: increase(cairn_sql_errors_total{class="XX"}[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has sent internal errors to clients."
          runbook: docs/operations/on-call.md#reporting-a-bug
      - alert: CairnLongTransaction
        expr: cairn_sql_oldest_transaction_seconds > 3600
        labels: { severity: warning }
        annotations:
          summary: "A transaction on {{ $labels.instance }} has been open for over an hour."
          runbook: docs/operations/on-call.md#statements-hang

  # Every node checks the whole cluster. `cairn status` names the problem.
  - name: cairn-health
    rules:
      - alert: CairnBackupFailing
        expr: max by (job) (cairn_health_problems{check="backup"}) > 0
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "Backups fail."
          runbook: docs/operations/on-call.md#background-work-fails
      - alert: CairnBackupOverdue
        expr: max by (job) (cairn_health_problems{check="backup_age"}) > 0
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "A backup schedule has missed two backups."
          runbook: docs/operations/on-call.md#background-work-fails
      - alert: CairnJobFailing
        expr: max by (job) (cairn_health_problems{check="job"}) > 0
        for: 15s
        labels: { severity: warning }
        annotations:
          summary: "A job fails, or no node runs it."
          runbook: docs/operations/on-call.md#background-work-fails
      - alert: CairnChangefeedStalled
        expr: max by (job) (cairn_health_problems{check="feed"}) > 0
        for: 15s
        labels: { severity: warning }
        annotations:
          summary: "A change feed does not deliver."
          runbook: docs/operations/on-call.md#background-work-fails
      - alert: CairnViewStalled
        expr: max by (job) (cairn_health_problems{check="view"}) > 0
        for: 15s
        labels: { severity: warning }
        annotations:
          summary: "An incremental view does not advance."
          runbook: docs/operations/on-call.md#background-work-fails
      - alert: CairnSubscriptionFailing
        expr: max by (job) (cairn_health_problems{check="subscription"}) > 0
        for: 15s
        labels: { severity: warning }
        annotations:
          summary: "A subscription does not apply changes."
          runbook: docs/operations/on-call.md#background-work-fails
      - alert: CairnReplicationSlotBehind
        expr: max by (job) (cairn_health_problems{check="slot"}) > 0
        for: 15s
        labels: { severity: warning }
        annotations:
          summary: "A replication slot is far behind, or has lost its history."
          runbook: docs/operations/on-call.md#background-work-fails
      - alert: CairnHistoryHeld
        expr: max by (job) (cairn_health_problems{check="history"}) > 0
        for: 15s
        labels: { severity: warning }
        annotations:
          summary: "Old row versions cannot be collected."
          runbook: docs/operations/on-call.md#the-disk-fills-up
      - alert: CairnPreparedTransactionOld
        expr: max by (job) (cairn_health_problems{check="prepared"}) > 0
        for: 15s
        labels: { severity: warning }
        annotations:
          summary: "A prepared transaction is undecided, and keeps its locks."
          runbook: docs/operations/on-call.md#statements-hang
      - alert: CairnClockOffset
        expr: max by (job) (cairn_health_problems{check="clock"}) > 0
        for: 15s
        labels: { severity: warning }
        annotations:
          summary: "The clock of a node is wrong."
          runbook: docs/operations/on-call.md#a-clock-is-wrong
      - alert: CairnNodeSlow
        expr: max by (job) (cairn_health_problems{check="slow_node"}) > 0
        for: 15s
        labels: { severity: warning }
        annotations:
          summary: "A node is much slower than its peers, and has lost its leaders."
          runbook: docs/operations/on-call.md#a-node-is-slow
      - alert: CairnReplicationLag
        expr: max by (job) (cairn_health_problems{check="replication"}) > 0
        for: 15s
        labels: { severity: warning }
        annotations:
          summary: "A node outside the primary region has fallen behind."
          runbook: docs/operations/on-call.md#a-node-is-slow
      - alert: CairnDiskFilling
        expr: max by (job) (cairn_health_problems{check="disk"}) > 0
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "The disk of a node is nearly full."
          runbook: docs/operations/on-call.md#the-disk-fills-up
