# Alerts for Prometheus. docs/operations/monitoring.md explains them.
groups:
  - name: meson
    rules:
      - alert: MesonCoordinatorDown
        expr: up{job="meson"} == 0
        for: 2m
        annotations:
          summary: "Coordinator {{ $labels.instance }} does not answer"
      - alert: MesonNodeOutOfService
        expr: max by (peer, reason) (meson_node_out_of_service) > 0
        for: 1m
        annotations:
          summary: "Node {{ $labels.peer }} is out of service: {{ $labels.reason }}"
      - alert: MesonNodeRepaired
        expr: time() - max by (peer, reason) (meson_node_repair_timestamp_seconds) < 3600
        annotations:
          summary: "Node {{ $labels.peer }} needed a repair: {{ $labels.reason }}"
      - alert: MesonShardWithoutLeader
        expr: meson_shards_without_leader > 0
        for: 1m
        annotations:
          summary: "{{ $value }} shards have no leader, seen from {{ $labels.instance }}"
      - alert: MesonHistoriesDiffer
        expr: meson_replicas_with_other_history > 0
        annotations:
          summary: "{{ $labels.instance }} and another coordinator have different commits: see /health"
      - alert: MesonPoolDisconnected
        expr: max by (pool) (meson_broker_connected) == 0
        for: 5m
        annotations:
          summary: "Pool {{ $labels.pool }} has no connection to its resource manager"
      - alert: MesonLaunchesPaused
        expr: max by (pool) (meson_broker_brake) > 0
        annotations:
          summary: "Pool {{ $labels.pool }} has paused launches after losing agents or tasks"
      - alert: MesonAgentSetAside
        expr: max by (pool, agent) (meson_broker_agent_set_aside) > 0
        for: 2m
        annotations:
          summary: "Launches fail on agent {{ $labels.agent }} of pool {{ $labels.pool }}"
      - alert: MesonRunStuck
        expr: sum(meson_runs_stuck) > 0
        annotations:
          summary: "{{ $value }} runs are stuck: mesonctl runs --state stuck"
      - alert: MesonOverloaded
        expr: max_over_time(meson_load[2m]) >= meson_max_load
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} has too many active runs and attempts, and refuses new runs"
      - alert: MesonDataDamaged
        expr: meson_data_damaged > 0
        annotations:
          summary: "{{ $labels.instance }} has damaged data: /health names the file"
      - alert: MesonReplicasDiffer
        expr: max(meson_shards_differing) > 0
        annotations:
          summary: "The replicas of {{ $value }} shards differ: mesonctl cluster status"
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
      - alert: MesonBackupLacking
        expr: max(meson_backup_lacking) > 0
        for: 15m
        annotations:
          summary: "The newest backup is old, or lacks shards: see /health"
      - alert: MesonCopiesMissing
        expr: sum(meson_copies_missing) > 0
        for: 30m
        annotations:
          summary: "Files lack their second copy, and would be lost with their region"
      - alert: MesonFilesLost
        expr: sum(meson_copies_lost) > 0
        for: 2m
        annotations:
          summary: "{{ $value }} artifacts, aliases, workflows or runs have a file that no store has"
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
      - alert: MesonDiskBelowReserve
        expr: meson_disk_free_bytes < meson_disk_reserve_bytes
        for: 1m
        annotations:
          summary: "The data disk of {{ $labels.instance }} is below its reserve: new runs may be refused"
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
