# Alert rules for Prometheus; runbook.md says what to do about each.
# They expect "braid" in the names of the scrape jobs. With several clusters, give the targets a label "cluster".
groups:
  - name: braid-processes
    rules:
      - alert: BraidProcessDown
        expr: up{job=~".*braid.*"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped by Prometheus"
          runbook: observability/runbook.md#braidprocessdown
      - alert: BraidProcessRestarting
        expr: changes(braid_process_start_time_seconds[15m]) > 2
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has started {{ $value }} times in 15 minutes"
          runbook: observability/runbook.md#braidprocessrestarting
      - alert: BraidEventLoopStalled
        expr: rate(braid_process_event_loop_delay_seconds_sum[2m]) > 0.25
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "the event loop of {{ $labels.instance }} is stalled {{ $value | humanizePercentage }} of the time"
          runbook: observability/runbook.md#braideventloopstalled
      - alert: BraidHeapAlmostFull
        expr: braid_process_memory_bytes{type="heap"} / ignoring (type) braid_process_heap_limit_bytes > 0.85
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its heap"
          runbook: observability/runbook.md#braidheapalmostfull
      - alert: BraidCertificateExpiring
        expr: braid_tls_expiry_time_seconds - time() < 14 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "a certificate ({{ $labels.certificate }}) of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          runbook: observability/runbook.md#braidcertificateexpiring
  - name: braid-disks
    rules:
      - alert: BraidStorageError
        expr: braid_storage_error_seconds > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "the disk of {{ $labels.instance }} is full or failing"
          runbook: observability/runbook.md#braidstorageerror
      - alert: BraidDiskAlmostFull
        expr: braid_disk_available_bytes / braid_disk_capacity_bytes < 0.15
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its space left"
          runbook: observability/runbook.md#braiddiskalmostfull
      - alert: BraidDiskStalled
        expr: braid_engine_sync_pending_seconds > 10
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "a write of {{ $labels.instance }} has waited for its disk for {{ $value | humanizeDuration }}"
          runbook: observability/runbook.md#braiddiskstalled
      - alert: BraidDiskSlow
        expr: histogram_quantile(0.99, rate(braid_engine_sync_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "the slowest 1% of syncs of {{ $labels.instance }} take over {{ $value | humanizeDuration }}"
          runbook: observability/runbook.md#braiddiskslow
  - name: braid-cluster
    rules:
      - alert: BraidNoPlacementLeader
        expr: |
          max by (cluster) (braid_pd_leader) == 0
          or (count by (cluster) (braid_store_info) unless count by (cluster) (braid_pd_leader))
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "PD has no leader"
          runbook: observability/runbook.md#braidnoplacementleader
      - alert: BraidStoreStalled
        expr: max by (cluster, store, address) (braid_pd_store_silent unless braid_pd_store_paused == 1) == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "store {{ $labels.store }} at {{ $labels.address }} has stopped reporting"
          runbook: observability/runbook.md#braidstorestalled
      - alert: BraidStoreImpaired
        expr: max by (cluster, store, address) (braid_pd_store_impaired) == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "store {{ $labels.store }} at {{ $labels.address }} is slow, flapping or unreachable"
          runbook: observability/runbook.md#braidstoreimpaired
      - alert: BraidMajorityLost
        expr: max by (cluster) (braid_pd_unhealthy_regions{reason="majority_lost"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "most voters of {{ $value }} regions are on stores that are unreachable"
          runbook: observability/runbook.md#braidmajoritylost
      - alert: BraidMajorityAtRisk
        expr: max by (cluster) (braid_pd_unhealthy_regions{reason="majority_at_risk"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} regions would lose their majority if one more store failed"
          runbook: observability/runbook.md#braidmajorityatrisk
      - alert: BraidRegionWithoutLeader
        expr: braid_raftstore_leaderless_replicas > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} have no known leader"
          runbook: observability/runbook.md#braidregionwithoutleader
      - alert: BraidApplyBehind
        expr: braid_raftstore_queue_depth{queue="apply"} > 10000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} committed entries are waiting to be applied on {{ $labels.instance }}"
          runbook: observability/runbook.md#braidapplybehind
      - alert: BraidMergeStuck
        expr: braid_raftstore_merge_frozen_seconds > 60
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "a merge has blocked a replica on {{ $labels.instance }} for {{ $value | humanizeDuration }}"
          runbook: observability/runbook.md#braidmergestuck
      - alert: BraidReplicaDiffers
        expr: max_over_time(braid_raftstore_fenced_replicas[15m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "a replica on {{ $labels.instance }} differs from the other replicas"
          runbook: observability/runbook.md#braidreplicadiffers
      - alert: BraidClockDiffers
        expr: max by (cluster, process) (abs(braid_pd_clock_offset_seconds)) > 2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "the clock of {{ $labels.process }} is off by {{ $value | humanizeDuration }}"
          runbook: observability/runbook.md#braidclockdiffers
      - alert: BraidProblemPersists
        expr: max by (cluster, code) (braid_pd_problem) == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "the cluster has had the problem {{ $labels.code }} for half an hour"
          runbook: observability/runbook.md#braidproblempersists
  - name: braid-maintenance
    rules:
      - alert: BraidPauseOverdue
        expr: sum by (cluster) (braid_maintenance_overdue_regions) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} regions are paused for longer than requested"
          runbook: observability/runbook.md#braidpauseoverdue
      - alert: BraidDrainWithoutProgress
        expr: |
          sum by (cluster) (braid_maintenance_drain_keys) > 0
          and sum by (cluster) (braid_maintenance_drain_keys) >= sum by (cluster) (braid_maintenance_drain_keys offset 5m)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "draining regions still hold {{ $value }} keys"
          runbook: observability/runbook.md#braiddrainwithoutprogress
  - name: braid-transactions
    rules:
      - alert: BraidOldLock
        expr: max by (cluster) (braid_txn_oldest_lock_seconds) > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "a transaction that began {{ $value }} seconds ago holds a lock"
          runbook: observability/runbook.md#braidoldlock
      - alert: BraidSafePointStuck
        expr: max by (cluster, cause) (braid_txn_safe_point_stuck) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "the old records of transactions are not being collected (cause: {{ $labels.cause }})"
          runbook: observability/runbook.md#braidsafepointstuck
  - name: braid-changes
    rules:
      # PD judges task groups. The window of a minute keeps an alert pending while a task restarts again and again.
      - alert: BraidGroupBehind
        expr: max by (cluster, group, cause) (max_over_time(braid_group_problem{code="GroupLagging"}[1m])) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "task group {{ $labels.group }} lags by more than its limit (cause: {{ $labels.cause }})"
          runbook: observability/runbook.md#braidgroupbehind
      - alert: BraidGroupStalled
        expr: max by (cluster, group, cause) (max_over_time(braid_group_problem{code="GroupStalled"}[1m])) == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "task group {{ $labels.group }} cannot deliver (cause: {{ $labels.cause }})"
          runbook: observability/runbook.md#braidgroupstalled
      - alert: BraidGroupDegraded
        expr: max by (cluster, group, cause) (max_over_time(braid_group_problem{code="GroupDegraded"}[1m])) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "task group {{ $labels.group }} has a partition that cannot continue (cause: {{ $labels.cause }})"
          runbook: observability/runbook.md#braidgroupdegraded
      - alert: BraidGroupHistoryExpiring
        expr: max by (cluster, group, cause) (max_over_time(braid_group_problem{code="GroupHistoryExpiring"}[1m])) == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "task group {{ $labels.group }} is about to miss changes (cause: {{ $labels.cause }})"
          runbook: observability/runbook.md#braidgrouphistoryexpiring
      - alert: BraidGroupHistoryCut
        expr: max by (cluster, group, cause) (max_over_time(braid_group_problem{code="GroupHistoryCut"}[1m])) == 1
        labels: { severity: critical }
        annotations:
          summary: "changes are being deleted before task group {{ $labels.group }} has delivered them (cause: {{ $labels.cause }})"
          runbook: observability/runbook.md#braidgrouphistorycut
      - alert: BraidStreamPositionExpiring
        expr: max by (cluster, stream) (braid_stream_pinned_seconds / braid_stream_retention_max_seconds) > 0.8
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "a consumer of stream {{ $labels.stream }} is about to miss changes"
          runbook: observability/runbook.md#braidstreampositionexpiring
      - alert: BraidHistoryCut
        expr: max_over_time(braid_changes_history_cut[15m]) == 1
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is deleting change history early for lack of space"
          runbook: observability/runbook.md#braidhistorycut
      - alert: BraidArchiveStale
        expr: max by (cluster, stream) (braid_archive_point_age_seconds) > 300
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "the archive of stream {{ $labels.stream }} has no restore point in the last five minutes"
          runbook: observability/runbook.md#braidarchivestale
      - alert: BraidArchiveCorrupt
        expr: max by (cluster, stream) (braid_archive_corrupt) > 0
        labels: { severity: critical }
        annotations:
          summary: "the archive of stream {{ $labels.stream }} has missing or corrupt objects"
          runbook: observability/runbook.md#braidarchivecorrupt
      - alert: BraidArchiveHole
        expr: max by (cluster, stream) (max_over_time(braid_archive_holes{state="open"}[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "the archive of stream {{ $labels.stream }} has missed changes"
          runbook: observability/runbook.md#braidarchivehole
