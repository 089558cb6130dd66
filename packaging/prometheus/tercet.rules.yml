# SPDX-License-Identifier: Apache-2.0
# Alerts of a Tercet cluster. docs/guide/monitoring.md says how to use them.
# The target labels job and cluster tell clusters apart, so every aggregation keeps both. The label cluster is optional.
groups:
  - name: tercet
    rules:
      - alert: TercetNoLeader
        expr: sum by (job, cluster) (tercet_member_leads) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: The metadata cluster has no leader, so files cannot be opened or changed."
          cure: Start metadata servers until a majority is running. tercet status shows which are down.
      - alert: TercetMemberDown
        expr: max by (job, cluster, member) (tercet_member_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: Metadata server {{ $labels.member }} is down."
          cure: Start tercet-meta on its host before another metadata server fails.
      - alert: TercetLeaderFlapping
        expr: sum by (job, cluster) (increase(tercet_elections_total[30m])) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: The metadata leader has changed more than 10 times in 30 minutes."
          cure: Check the network between the metadata servers, their disk latency and their logs.
      - alert: TercetGroupsWithoutQuorum
        expr: max by (job, cluster) (tercet_groups{state="unavailable"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: {{ $value }} placement groups have no quorum, so reads and writes of their data block."
          cure: Start the storage nodes that are down. tercet status shows which.
      - alert: TercetHoldersUnavailable
        expr: max by (job, cluster) (tercet_holder_groups{state="unavailable"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: {{ $value }} holder groups have too few nodes up, so reads of their striped data block."
          cure: Start the storage nodes that are down. tercet status shows which.
      - alert: TercetStripesUnreadable
        expr: max by (job, cluster) (tercet_stripes_unreadable) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: Some stripes have lost too many fragments, so reads of their data fail."
          cure: Keep all old disks, and run tercet damaged to list the files.
      - alert: TercetMigrationStalled
        expr: max by (job, cluster) (tercet_classes_stalled) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: Data cannot move into {{ $value }} storage classes."
          cure: Run tercet status for the cause and a suggested action.
      - alert: TercetNotFaultTolerant
        expr: min by (job, cluster) (tercet_fault_tolerant) == 0 and max by (job, cluster) (tercet_redundancy_expected) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: The failure of one more machine could make the filesystem unavailable."
          cure: Do not stop any server. Run tercet status for the cause and a suggested action.
      - alert: TercetStoreDown
        expr: max by (job, cluster, node) (tercet_store_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: Storage node {{ $labels.node }} is down."
          cure: Start tercet-storage on its host. If its disk is lost, first mount a new one in its place.
      - alert: TercetClusterFilling
        expr: >-
          max by (job, cluster) (tercet_fill_ratio) >= 0.8
          or max by (job, cluster) (tercet_fill_ratio) >= 0.5
          and max by (job, cluster) (predict_linear(tercet_fill_ratio[3d], 14 * 86400)) > 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: The cluster is {{ $value | humanizePercentage }} full, which is above 80% or leaves less than two weeks."
          cure: Order disks, or delete files. If only some servers need a disk, tercet status names them.
      - alert: TercetDiskFull
        expr: min by (job, cluster, node) (predict_linear(tercet_store_free_bytes[6h], 4 * 86400)) < 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: The disk of storage node {{ $labels.node }} will be full within 4 days."
          cure: Run tercet status, which says where to add disks or how much to delete.
      - alert: TercetDiskAlmostFull
        expr: min by (job, cluster, node) (tercet_store_free_bytes / tercet_store_capacity_bytes) < 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: Storage node {{ $labels.node }} has less than 5% free space."
          cure: Run tercet status, which says where to add disks or how much to delete.
      - alert: TercetCorruptionFound
        expr: max by (job, cluster, node) (increase(tercet_store_damaged_blocks_total{result="found"}[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: Corrupt blocks were found on storage node {{ $labels.node }} in the last hour."
          cure: Tercet repairs them from other replicas, but the disk may be failing. Check its SMART data and the kernel log.
      - alert: TercetDamage
        expr: max by (job, cluster, node) (tercet_store_unrepaired_chunks) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: {{ $value }} corrupt chunks on storage node {{ $labels.node }} cannot be repaired."
          cure: Start all storage nodes. Run tercet verify on your files to see which are affected.
      - alert: TercetScrubOverdue
        expr: (time() - max by (job, cluster, node) (tercet_store_scrub_end_timestamp_seconds > 0)) > 21 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: Storage node {{ $labels.node }} has not completed a scrub for three weeks."
          cure: Check whether [scrub] in the configuration disables scrubbing, and whether its rate is high enough.
      - alert: TercetNeverScrubbed
        expr: max by (job, cluster, node) (tercet_store_scrub_end_timestamp_seconds) == 0
        for: 21d
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: Storage node {{ $labels.node }} has not completed its first scrub in three weeks."
          cure: Check whether [scrub] in the configuration disables scrubbing, and whether its rate is high enough.
      - alert: TercetQuotaFull
        expr: max by (job, cluster) (tercet_quotas_over{limit="hard"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: Writes fail in {{ $value }} directories that have reached their quota."
          cure: Run tercet status to see which, then delete files there or raise the quota.
      - alert: TercetBackupStale
        expr: max by (job, cluster) (tercet_backup_stale) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: The metadata backup on the data disks is overdue."
          cure: Run tercet status for the cause, fix it, and run tercet meta backup.
      - alert: TercetLogStale
        expr: max by (job, cluster) (tercet_backup_log_stale) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: Too few copies of the metadata log are up to date, so recent changes could be lost with the metadata servers' disks."
          cure: Run tercet status for the cause, fix it, and run tercet meta backup.
      - alert: TercetExpiredEarly
        expr: time() - max by (job, cluster, cause) (tercet_early_expiry_timestamp_seconds{cause!="version_limit"}) < 3600
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: Files in the trash or scheduled snapshots expired early in the last hour ({{ $labels.cause }})."
          cure: Run tercet events --type=expiry to see what was lost, and tercet status for a suggested action.
      - alert: TercetRebuildPaused
        expr: max by (job, cluster) (tercet_rebuild_paused) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: Replicas are not being rebuilt or moved, because that would cost trash or scheduled snapshots."
          cure: Start the storage nodes that are down, add a disk, or empty the trash.
      - alert: TercetMirrorLate
        expr: max by (job, cluster, mirror, directory) (tercet_mirror_late) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: The mirror {{ $labels.mirror }} of {{ $labels.directory }} is at least three intervals behind."
          cure: Run tercet mirror status on the host that sends it, and check that this host and the destination are up.
      - alert: TercetMirrorRunFailed
        expr: max by (job, cluster, mirror, directory) (tercet_mirror_run_failed) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: The last run of the mirror {{ $labels.mirror }} of {{ $labels.directory }} failed or did not copy everything."
          cure: Run tercet mirror status on the host that sends it, fix the cause, and run the mirror again.
      - alert: TercetMirrorVerifyFailed
        expr: max by (job, cluster, mirror, directory) (tercet_mirror_verify_failed) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: The mirror {{ $labels.mirror }} of {{ $labels.directory }} failed its verification."
          cure: Run tercet mirror verify on the host that sends it, and add --repair if the copy differs and the source is right.
      - alert: TercetClientErrors
        # increase() ignores the first value of a series, so the second part covers errors before a new mount's first scrape.
        expr: >-
          sum by (job, cluster, mount) (increase(tercet_mount_errors_total[5m])) > 0
          or sum by (job, cluster, mount) (tercet_mount_errors_total) > 0
          unless on (job, cluster, mount) count_over_time(tercet_mount_errors_total[1h] offset 5m)
          and on (job, cluster) tercet_healthy offset 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: Operations on {{ $labels.mount }} have failed because of a server, a disk or the network."
          cure: Run tercet status, and read the log of that mount.
      - alert: TercetClockOff
        expr: max by (job, cluster, server) (abs(tercet_clock_offset_seconds) - tercet_clock_error_seconds) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: The clock of {{ $labels.server }} is off by more than a second."
          cure: Check its time synchronization (chronyc tracking, timedatectl).
      # These two cover every other problem that tercet status reports, such as a full metadata disk or a stalled rebuild.
      - alert: TercetStatusError
        expr: max by (job, cluster) (tercet_problems{severity="error"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: tercet status reports an error, so some operations fail or wait."
          cure: Run tercet status for the cause and a suggested action.
      - alert: TercetUnhealthy
        expr: min by (job, cluster) (tercet_healthy) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.cluster $labels.job }}: The cluster has been degraded for 15 minutes."
          cure: Run tercet status for the cause and a suggested action.
      - alert: TercetMetricsGone
        # A job with another name, or one whose target has disappeared, is recognized for a day by its last metrics.
        expr: >-
          group by (job, cluster) (up{job=~"tercet.*"} == 0 or last_over_time(tercet_healthy[1d]))
          unless on (job, cluster) tercet_healthy
          or on () absent(tercet_healthy)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.cluster $labels.job `Tercet` }}: Prometheus receives no metrics from the cluster."
          cure: Check that tercet-gateway is running and that its Prometheus target is up.
