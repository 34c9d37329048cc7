# Alerts for Prometheus. docs/operations/monitoring.md explains them.
groups:
  - name: meson
    rules:
      - alert: MesonCoordinatorDown
        expr: up{job="meson"} == 0
        for: 2m
        annotations:
          summary: "Coordinator {{ $labels.instance }} does not answer"
      - alert: MesonShardWithoutLeader
        expr: meson_shards_without_leader > 0
        for: 1m
        annotations:
          summary: "{{ $value }} shards have no leader, seen from {{ $labels.instance }}"
      - alert: MesonPoolDisconnected
        expr: max by (pool) (meson_broker_connected) == 0
        for: 5m
        annotations:
          summary: "Pool {{ $labels.pool }} has no connection to its resource manager"
      - alert: MesonLaunchesPaused
        expr: max by (pool) (meson_broker_brake) > 0
        annotations:
          summary: "Pool {{ $labels.pool }} has paused launches after losing agents or tasks"
      - alert: MesonRunStuck
        expr: sum(meson_runs_stuck) > 0
        annotations:
          summary: "{{ $value }} runs are stuck: mesonctl runs --state stuck"
      - alert: MesonJobCrashes
        expr: meson_jobs_failed > 0 or increase(meson_job_crashes_total[6h]) > 0
        annotations:
          summary: "A background job of {{ $labels.instance }} crashes repeatedly: see /health"
      - alert: MesonNotificationsGivenUp
        expr: sum(increase(meson_notifications_given_up_total[1h])) > 0
        annotations:
          summary: "{{ $value }} notifications were not delivered: check the targets in [notify]"
      - alert: MesonStoreDown
        expr: meson_store_up == 0
        for: 2m
        annotations:
          summary: "{{ $labels.instance }} cannot use the store of artifacts and logs"
      - alert: MesonStoreDetours
        expr: sum(increase(meson_store_detours_total[15m])) > 0
        for: 30m
        annotations:
          summary: "Artifacts pass the coordinators instead of going directly to S3"
      - alert: MesonDiskNearlyFull
        expr: meson_disk_free_bytes / meson_disk_size_bytes < 0.1
        for: 5m
        annotations:
          summary: "The data disk of {{ $labels.instance }} is nearly full"
      - alert: MesonTooFewReplicas
        expr: meson_shards_lacking_replicas > 0
        for: 10m
        annotations:
          summary: "{{ $value }} shards have fewer replicas than their group should have"
      - alert: MesonDiskStalled
        expr: meson_disk_stalled > 0
        annotations:
          summary: "Writes to the data disk of {{ $labels.instance }} make no progress"
      - alert: MesonDiskSlow
        expr: histogram_quantile(0.99, rate(meson_log_fsync_seconds_bucket[5m])) > 0.1
        for: 10m
        annotations:
          summary: "Syncs to disk on {{ $labels.instance }} are slow"
      - alert: MesonReplicaBehind
        expr: max by (peer) (meson_replication_lag_entries) > 10000
        for: 10m
        annotations:
          summary: "Node {{ $labels.peer }} is {{ $value }} log entries behind"
      - alert: MesonCertificateExpires
        expr: min by (instance, certificate) (meson_certificate_expires_in_seconds) < 14 * 86400
        annotations:
          summary: "Certificate {{ $labels.certificate }} of {{ $labels.instance }} expires soon"
