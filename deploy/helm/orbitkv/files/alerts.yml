# Prometheus rules for OrbitKV. docs/operating/runbook.md has an entry for each alert.
#
# Nodes export their [monitoring.alerts] settings as orbit_alert_threshold, so thresholds are changed there.
groups:
  - name: orbitkv.signals
    rules:
      # The terms with `unless` cover the HTTP requests of nodes that have not been upgraded yet.
      - record: instance:orbit_write_latency_seconds:p95
        expr: |
          histogram_quantile(0.95, sum without (route) (
            rate(orbit_write_duration_seconds_bucket[5m])
            or rate(orbit_http_request_duration_seconds_bucket{route=~"put|delete|transaction|packedWrite"}[5m])
              unless on (namespace, job, instance) orbit_read_duration_seconds_count))
      - record: instance:orbit_read_latency_seconds:p95
        expr: |
          histogram_quantile(0.95, sum without (command, route) (
            rate(orbit_command_duration_seconds_bucket{command=~"get|mget|exists|hget|hmget|sismember|zscore"}[5m])
            or rate(orbit_read_duration_seconds_bucket[5m])
            or rate(orbit_http_request_duration_seconds_bucket{route=~"get|packedRead"}[5m])
              unless on (namespace, job, instance) orbit_read_duration_seconds_count))
      - record: instance:orbit_requests:rate5m
        expr: |
          sum without (command, route, status) (
            rate(orbit_operations_total[5m])
            or rate(orbit_http_requests_total{route!~"live|ready"}[5m])
              unless on (namespace, job, instance) orbit_read_duration_seconds_count)
      # Redirects, script cache misses and the optional requests of a client's handshake are part of normal operation.
      - record: instance:orbit_errors:rate5m
        expr: |
          sum without (command, error, route, status) (
            rate(orbit_errors_total{error!~"MOVED|ASK|NOSCRIPT"}[5m])
            or label_replace(-rate(orbit_handshake_errors_total[5m]), "error", "handshake", "", "")
            or rate(orbit_operation_faults_total[5m])
            or rate(orbit_http_requests_total{route!~"live|ready", status=~"5.."}[5m])
              unless on (namespace, job, instance) orbit_read_duration_seconds_count)
          or 0 * instance:orbit_requests:rate5m

  - name: orbitkv.nodes
    rules:
      - alert: OrbitNodeDown
        expr: up{job=~".*orbit.*"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer scrapes"
      # A pod that is gone has no `up` series. The first term tells clusters apart for an hour; the second lasts.
      - alert: OrbitAllNodesDown
        expr: |
          (max by (namespace, job) (max_over_time(up{job=~".*orbit.*"}[1h]))
            unless max by (namespace, job) (up{job=~".*orbit.*"}) == 1)
          or on () absent(up{job=~".*orbit.*"} == 1)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "no node answers scrapes"
      - alert: OrbitStoreFailed
        expr: orbit_store_failed > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses writes after a disk failure"
      - alert: OrbitStoreDamaged
        expr: orbit_store_damaged > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has damaged or missing data"
      - alert: OrbitDiskFailing
        expr: orbit_node_problem{kind=~"disk-hung|disk-failed"} > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} can store nothing: {{ $labels.kind }}"
      # Nodes that have not been upgraded yet export only the second name.
      - alert: OrbitNodeProblem
        expr: |
          orbit_node_problem{kind!~"disk-hung|disk-failed"} > 0 or orbit_cluster_node_problem{kind!~"disk-hung|disk-failed"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.kind }}"
      # `settings` is usual during a change. The other kinds that are left out have their own alerts.
      - alert: OrbitNodeWarning
        expr: orbit_node_warning{kind!~"settings|writes-refused|disk-high|certificate-expiring"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.kind }}"
      - alert: OrbitWritesRefused
        expr: orbit_node_warning{kind="writes-refused"} > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} keeps refusing writes"
      # The percentile covers only writes that have completed, and is NaN if none has. The other terms cover those that wait.
      - alert: OrbitWriteLatencyHigh
        expr: |
          instance:orbit_write_latency_seconds:p95 > ignoring (signal) orbit_alert_threshold{signal="write_latency_p95"}
          or orbit_durable_lag_seconds > ignoring (signal) orbit_alert_threshold{signal="write_latency_p95"}
          or (orbit_disk_sync_pending_seconds > ignoring (signal) orbit_alert_threshold{signal="write_latency_p95"}
            unless instance:orbit_write_latency_seconds:p95 >= 0)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Writes on {{ $labels.instance }} take {{ humanizeDuration $value }}"
      - alert: OrbitReadLatencyHigh
        expr: instance:orbit_read_latency_seconds:p95 > ignoring (signal) orbit_alert_threshold{signal="read_latency_p95"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "p95 read latency on {{ $labels.instance }} is {{ humanizeDuration $value }}"
      - alert: OrbitErrorRateHigh
        expr: |
          instance:orbit_errors:rate5m / instance:orbit_requests:rate5m
          > ignoring (signal) orbit_alert_threshold{signal="error_rate"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ humanizePercentage $value }} of the requests to {{ $labels.instance }} fail"
      # A cache that evicts is meant to be full, so only the keys that cannot be evicted count against maxmemory.
      - alert: OrbitMemoryHigh
        expr: |
          orbit_memory_usage_bytes / orbit_memory_total_bytes > ignoring (signal) orbit_alert_threshold{signal="memory_usage"}
          or label_replace(
            orbit_maxmemory_held_ratio > ignoring (signal) orbit_alert_threshold{signal="memory_usage"}, "kind", "maxmemory", "", "")
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} uses {{ humanizePercentage $value }} of its {{ or $labels.kind "memory" }}'
      # The second term covers nodes that have not been upgraded yet, which report only their own files.
      - alert: OrbitDiskHigh
        expr: |
          orbit_disk_used_bytes / orbit_disk_total_bytes > ignoring (signal) orbit_alert_threshold{signal="disk_usage"}
          or orbit_storage_used_bytes / orbit_storage_total_bytes > ignoring (signal) orbit_alert_threshold{signal="disk_usage"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ humanizePercentage $value }} of its disk"
      - alert: OrbitQuotaHigh
        expr: orbit_storage_quota_used_ratio > ignoring (signal) orbit_alert_threshold{signal="disk_usage"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A store on {{ $labels.instance }} uses {{ humanizePercentage $value }} of its quota"
      - alert: OrbitCertificateExpiring
        expr: |
          orbit_certificate_expiry_seconds - time()
          < ignoring (signal, use) group_left orbit_alert_threshold{signal="certificate_expiry"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.use }} of {{ $labels.instance }} expire in {{ humanizeDuration $value }}"

  - name: orbitkv.cluster
    rules:
      # The minimum, because one node that is cut off knows no leader either.
      - alert: OrbitQuorumLost
        expr: min by (namespace, job) (orbit_cluster_leaderless_shards) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "Shards of {{ $labels.job }} without a leader: {{ $value }}"
      - alert: OrbitUnderReplicated
        expr: sum by (namespace, job) (orbit_cluster_under_replicated_shards) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Shards of {{ $labels.job }} with too few replicas: {{ $value }}"
      - alert: OrbitCoordinatorDown
        expr: orbit_cluster_coordinator_up == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot reach etcd"
      - alert: OrbitShardTimeAhead
        expr: max by (namespace, job, shard) (orbit_shard_time_ahead_seconds) > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The time of shard {{ $labels.shard }} is {{ humanizeDuration $value }} ahead"
      - alert: OrbitReplicationLagHigh
        expr: |
          max by (namespace, job, follower) (
            orbit_replication_lag_seconds > on (namespace, job, instance) group_left orbit_alert_threshold{signal="replication_lag"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.follower }} is {{ humanizeDuration $value }} behind"

  - name: orbitkv.copies
    rules:
      - alert: OrbitBackupStale
        expr: |
          max by (namespace, job) (
            orbit_backup_age_seconds > on (namespace, job, instance) group_left orbit_alert_threshold{signal="backup_age"}
            or (orbit_backup_incomplete == 1) * Inf
            or ((orbit_shard_leader == 1) * Inf unless on (namespace, job, shard) orbit_backup_age_seconds)
              and on (namespace, job) orbit_backup_age_seconds)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The newest backup of {{ $labels.job }} is {{ humanizeDuration $value }} old"
      # The second term covers a standby that has no copy of any shard yet.
      - alert: OrbitStandbyBehind
        expr: |
          max by (namespace, job) (orbit_region_lag_seconds) > 15
          or (max by (namespace, job) (orbit_region_standby == 1) * Inf unless on (namespace, job) orbit_region_lag_seconds)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The standby {{ $labels.job }} is {{ humanizeDuration $value }} behind its primary"
      - alert: OrbitTierFailing
        expr: max by (namespace, job, instance) (orbit_tier_failing) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Tiering fails on {{ $labels.instance }}"
      - alert: OrbitArchiveBacklog
        expr: |
          max by (namespace, job) (
            orbit_orders_archive_backlog > on (namespace, job, instance) group_left orbit_alert_threshold{signal="archive_backlog"})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ humanize $value }} finished orders of one shard wait for the archive"
