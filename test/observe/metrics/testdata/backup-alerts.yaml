# For promtool test rules. A case with *fired names every alert that fires in its 90 minutes.
rule_files: [../../../../deploy/prometheus/backup-alerts.yaml]
tests:
  - name: healthy, with accepted lacks
    interval: 1m
    input_series:
      - {series: 'highwater_backup_interval_seconds{job="backup",instance="a"}', values: 60x90}
      - {series: 'highwater_backup_last_point_timestamp_seconds{job="backup",instance="a"}', values: 0+60x90}
      - {series: 'highwater_backup_lacks{job="backup",instance="a",kind="denied"}', values: 2x90}
      - {series: 'highwater_backup_lacks{job="backup",instance="a",kind="omitted"}', values: 0x70 5x20}
      - {series: 'highwater_backup_lacks{job="backup",instance="a",kind="behind"}', values: 0x90}
      - {series: 'highwater_backup_gaps_total{job="backup",instance="a"}', values: 0x90}
      - {series: 'highwater_backup_lost_objects_total{job="backup",instance="a"}', values: 0x90}
      - {series: 'highwater_backup_check_age_seconds{job="backup",instance="a"}', values: 0+60x90}
      - {series: 'highwater_backup_check_interval_seconds{job="backup",instance="a"}', values: 604800x90}
      - {series: 'highwater_backup_forks_total{job="backup",instance="a"}', values: 0x90}
      - {series: 'process_start_time_seconds{job="backup",instance="a"}', values: 0x90}
      - {series: 'up{job="backup",instance="a"}', values: 1x90}
    promql_expr_test:
      - expr: &fired count by (alertname) (last_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 90m
        exp_samples: []

  - name: a restart, and a short outage of a partition
    interval: 1m
    input_series:
      - {series: 'highwater_backup_interval_seconds{job="backup",instance="a"}', values: 60x30 stale 60x60}
      - {series: 'highwater_backup_last_point_timestamp_seconds{job="backup",instance="a"}', values: 0+60x30 stale 0 1980+60x60}
      - {series: 'highwater_backup_lacks{job="backup",instance="a",kind="behind"}', values: 0x10 1x3 0x80}
    promql_expr_test:
      - expr: *fired
        eval_time: 90m
        exp_samples: []

  - name: a pod is replaced
    interval: 1m
    input_series:
      - {series: 'highwater_backup_interval_seconds{job="backup",instance="a"}', values: 60x30 stale}
      - {series: 'highwater_backup_last_point_timestamp_seconds{job="backup",instance="a"}', values: 0+60x30 stale}
      - {series: 'highwater_backup_interval_seconds{job="backup",instance="b"}', values: _x32 60x60}
      - {series: 'highwater_backup_last_point_timestamp_seconds{job="backup",instance="b"}', values: _x32 1920+60x60}
    promql_expr_test:
      - expr: *fired
        eval_time: 90m
        exp_samples: []

  - name: a point every hour
    interval: 1m
    input_series:
      - {series: 'highwater_backup_interval_seconds{job="backup",instance="a"}', values: 3600x90}
      - {series: 'highwater_backup_last_point_timestamp_seconds{job="backup",instance="a"}', values: 0x60 3600x30}
    promql_expr_test:
      - expr: *fired
        eval_time: 90m
        exp_samples: []

  - name: no first point
    interval: 1m
    input_series:
      - {series: 'highwater_backup_interval_seconds{job="backup",instance="a"}', values: 60x90}
      - {series: 'highwater_backup_last_point_timestamp_seconds{job="backup",instance="a"}', values: 0x90}
    promql_expr_test:
      - expr: *fired
        eval_time: 90m
        exp_samples: [{labels: '{alertname="HighwaterBackupOld"}', value: 1}]

  - name: points have stopped
    interval: 1m
    input_series:
      - {series: 'highwater_backup_interval_seconds{job="backup",instance="a"}', values: 60x90}
      - {series: 'highwater_backup_last_point_timestamp_seconds{job="backup",instance="a"}', values: 0+60x70 4200x20}
    promql_expr_test:
      - expr: *fired
        eval_time: 90m
        exp_samples: [{labels: '{alertname="HighwaterBackupOld"}', value: 1}]

  - name: restarts again and again
    interval: 1m
    input_series:
      - {series: 'highwater_backup_interval_seconds{job="backup",instance="a"}', values: 60x70 stale _x2 60 stale _x2 60 stale _x2 60 stale _x2 60 stale _x2 60}
      - {series: 'highwater_backup_last_point_timestamp_seconds{job="backup",instance="a"}', values: 0+60x70 stale _x2 4200 stale _x2 4200 stale _x2 4200 stale _x2 4200 stale _x2 4200}
    promql_expr_test:
      - expr: *fired
        eval_time: 90m
        exp_samples: [{labels: '{alertname="HighwaterBackupOld"}', value: 1}]

  - name: partitions are behind
    interval: 1m
    input_series:
      - {series: 'highwater_backup_interval_seconds{job="backup",instance="a"}', values: 60x90}
      - {series: 'highwater_backup_last_point_timestamp_seconds{job="backup",instance="a"}', values: 0+60x90}
      - {series: 'highwater_backup_lacks{job="backup",instance="a",kind="behind"}', values: 0x70 3x20}
    promql_expr_test:
      - expr: *fired
        eval_time: 90m
        exp_samples: [{labels: '{alertname="HighwaterBackupBehind"}', value: 1}]

  - name: records have expired
    interval: 1m
    input_series:
      - {series: 'highwater_backup_interval_seconds{job="backup",instance="a"}', values: 60x90}
      - {series: 'highwater_backup_last_point_timestamp_seconds{job="backup",instance="a"}', values: 0+60x90}
      - {series: 'highwater_backup_gaps_total{job="backup",instance="a"}', values: 0x70 1x20}
    promql_expr_test:
      - expr: *fired
        eval_time: 90m
        exp_samples: [{labels: '{alertname="HighwaterBackupGap"}', value: 1}]

  - name: a permission is withdrawn
    interval: 1m
    input_series:
      - {series: 'highwater_backup_interval_seconds{job="backup",instance="a"}', values: 60x90}
      - {series: 'highwater_backup_last_point_timestamp_seconds{job="backup",instance="a"}', values: 0+60x90}
      - {series: 'highwater_backup_lacks{job="backup",instance="a",kind="denied"}', values: 0x70 1x20}
    promql_expr_test:
      - expr: *fired
        eval_time: 90m
        exp_samples: [{labels: '{alertname="HighwaterBackupLacksMore"}', value: 1}]

  - name: never started
    interval: 1m
    input_series:
      - {series: 'up{job="backup",instance="a"}', values: 0x90}
    promql_expr_test:
      - expr: *fired
        eval_time: 90m
        exp_samples: [{labels: '{alertname="HighwaterBackupDown"}', value: 1}]

  - name: one of two has stopped
    interval: 1m
    input_series:
      - {series: 'highwater_backup_interval_seconds{job="backup",instance="b"}', values: 60x90}
      - {series: 'highwater_backup_last_point_timestamp_seconds{job="backup",instance="b"}', values: 0+60x90}
      - {series: 'highwater_backup_interval_seconds{job="backup",instance="a"}', values: 60x30 stale}
      - {series: 'up{job="backup",instance="a"}', values: 1x30 0x60}
    promql_expr_test:
      - expr: *fired
        eval_time: 90m
        exp_samples: [{labels: '{alertname="HighwaterBackupDown"}', value: 1}]

  - name: the pod of one of two jobs is gone
    interval: 1m
    input_series:
      - {series: 'highwater_backup_interval_seconds{job="other",instance="b"}', values: 60x90}
      - {series: 'highwater_backup_last_point_timestamp_seconds{job="other",instance="b"}', values: 0+60x90}
      - {series: 'highwater_backup_interval_seconds{job="backup",instance="a"}', values: 60x30 stale}
    promql_expr_test:
      - expr: *fired
        eval_time: 90m
        exp_samples: [{labels: '{alertname="HighwaterBackupDown"}', value: 1}]

  - name: an old gap, and a scrape that fails
    interval: 1m
    input_series:
      - {series: 'highwater_backup_gaps_total{job="backup",instance="a"}', values: 0 1x70 stale 1x110}
      - {series: 'process_start_time_seconds{job="backup",instance="a"}', values: 0x71 stale 0x110}
    promql_expr_test:
      - expr: count by (alertname) (last_over_time(ALERTS{alertstate="firing",alertname="HighwaterBackupGap"}[110m]))
        eval_time: 3h
        exp_samples: []

  - name: an old gap, a restart, and a new gap before the first scrape
    interval: 1m
    input_series:
      - {series: 'highwater_backup_gaps_total{job="backup",instance="a"}', values: 0 1x70 stale 1x20}
      - {series: 'process_start_time_seconds{job="backup",instance="a"}', values: 0x71 stale 4350x20}
    promql_expr_test:
      - expr: count by (alertname) (last_over_time(ALERTS{alertstate="firing",alertname="HighwaterBackupGap"}[15m]))
        eval_time: 90m
        exp_samples: [{labels: '{alertname="HighwaterBackupGap"}', value: 1}]

  - name: the source loses records
    interval: 1m
    input_series:
      - {series: 'highwater_backup_interval_seconds{job="backup",instance="a"}', values: 60x90}
      - {series: 'highwater_backup_forks_total{job="backup",instance="a"}', values: 0x70 1x20}
    promql_expr_test:
      - expr: *fired
        eval_time: 90m
        exp_samples: [{labels: '{alertname="HighwaterBackupForked"}', value: 1}]

  - name: the store loses an object
    interval: 1m
    input_series:
      - {series: 'highwater_backup_interval_seconds{job="backup",instance="a"}', values: 60x90}
      - {series: 'highwater_backup_lost_objects_total{job="backup",instance="a"}', values: 0x70 1x20}
    promql_expr_test:
      - expr: *fired
        eval_time: 90m
        exp_samples: [{labels: '{alertname="HighwaterBackupLostObjects"}', value: 1}]

  - name: one backup has stopped checking, and another never checks
    interval: 1m
    input_series:
      - {series: 'highwater_backup_interval_seconds{job="backup",instance="a"}', values: 60x90}
      - {series: 'highwater_backup_check_interval_seconds{job="backup",instance="a"}', values: 86400x90}
      - {series: 'highwater_backup_check_age_seconds{job="backup",instance="a"}', values: 175000+60x90}
      - {series: 'highwater_backup_check_interval_seconds{job="backup",instance="b"}', values: 0x90}
      - {series: 'highwater_backup_check_age_seconds{job="backup",instance="b"}', values: 175000+60x90}
    promql_expr_test:
      - expr: *fired
        eval_time: 90m
        exp_samples: [{labels: '{alertname="HighwaterBackupUnchecked"}', value: 1}]
