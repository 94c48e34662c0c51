# Alert rules for highwater backup run. List this file under rule_files in prometheus.yml.
# Each runbook_url names a page of docs/runbooks. Change its prefix to use your own copy.
#
# They expect a job of its own that scrapes /metrics at the --metrics-listener of every backup.
# last_over_time keeps a process that restarts again and again from resetting an alert.
groups:
  - name: highwater-backup
    rules:
      # A target doesn't answer, or all targets of a job have vanished, or there is no backup at all.
      - alert: HighwaterBackupDown
        expr: |
          (up == 0 and on (job, instance) last_over_time(highwater_backup_interval_seconds[7d]))
          or on (job, namespace) (
            group by (job, namespace) (last_over_time(highwater_backup_interval_seconds[7d]))
            unless on (job, namespace) highwater_backup_interval_seconds)
          or on () absent(highwater_backup_interval_seconds)
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "A backup doesn't run, or Prometheus doesn't reach it."
          action: "Read the end of its log, and start it. It goes on where it ended."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/backup.md

      # Before the first point, the timestamp is 0.
      - alert: HighwaterBackupOld
        expr: time() - last_over_time(highwater_backup_last_point_timestamp_seconds[5m]) > 5 * 60 + 2 * last_over_time(highwater_backup_interval_seconds[5m])
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The backup on {{ $labels.instance }} has no recent point."
          action: "Read its log. A restore would lose everything since the last point that highwater backup list shows."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/backup.md

      - alert: HighwaterBackupBehind
        expr: last_over_time(highwater_backup_lacks{kind="behind"}[5m]) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The points of the backup on {{ $labels.instance }} lack the newest records of some partitions."
          action: "Run highwater backup list. It names the partitions and the reason."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/backup.md

      - alert: HighwaterBackupGap
        # The count differs from the last one seen an hour ago, or the process has started since.
        expr: |
          (highwater_backup_gaps_total > 0 unless highwater_backup_gaps_total == last_over_time(highwater_backup_gaps_total[1d] offset 1h))
          or (highwater_backup_gaps_total > 0 and on (job, instance) time() - process_start_time_seconds < 3600)
        labels: {severity: warning}
        annotations:
          summary: "Records were deleted before the backup on {{ $labels.instance }} had copied them."
          action: "Run highwater backup list --limit 100, and look for a point with the lack expired."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/backup.md

      - alert: HighwaterBackupForked
        expr: |
          (highwater_backup_forks_total > 0 unless highwater_backup_forks_total == last_over_time(highwater_backup_forks_total[1d] offset 1h))
          or (highwater_backup_forks_total > 0 and on (job, instance) time() - process_start_time_seconds < 3600)
        labels: {severity: critical}
        annotations:
          summary: "The cluster has lost records that the backup on {{ $labels.instance }} had copied."
          action: "Find the point with the lack forked in highwater backup list --limit 100, and restore those records before it expires."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/backup.md

      - alert: HighwaterBackupLostObjects
        expr: |
          (highwater_backup_lost_objects_total > 0 unless highwater_backup_lost_objects_total == last_over_time(highwater_backup_lost_objects_total[1d] offset 1h))
          or (highwater_backup_lost_objects_total > 0 and on (job, instance) time() - process_start_time_seconds < 3600)
        labels: {severity: critical}
        annotations:
          summary: "The store of the backup on {{ $labels.instance }} has lost objects."
          action: "Read the backup's log, and remove the cause. It copies again what the cluster still has, but earlier points stay damaged."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/backup.md

      - alert: HighwaterBackupUnchecked
        expr: highwater_backup_check_age_seconds > 2 * (highwater_backup_check_interval_seconds > 0) + 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The backup on {{ $labels.instance }} hasn't read its objects through for a long time."
          action: "Read its log, and run highwater backup verify. A restart begins the check again."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/backup.md

      # These lacks may be known and accepted, so only more of them are news.
      - alert: HighwaterBackupLacksMore
        expr: highwater_backup_lacks{kind=~"denied|torn"} > on (job, kind) group_left () max by (job, kind) (max_over_time(highwater_backup_lacks[1d] offset 1h))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The points of the backup on {{ $labels.instance }} have a new lack of the kind {{ $labels.kind }}."
          action: "Run highwater backup list. It says what is missing."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/backup.md
