# For promtool test rules. A case with *fired names every alert that fires in its 90 minutes.
rule_files: [../../../../deploy/prometheus/mirror-alerts.yaml]
tests:
  - name: healthy, with a restart, short troubles, and another job that is unwell
    interval: 1m
    input_series:
      - {series: 'up{job="mirror",instance="a"}', values: 1x20 0 0 1x70}
      - {series: 'highwater_mirror_source_up{job="mirror",instance="a",source="A",target="B"}', values: 1x20 stale _ 0 1x70}
      - {series: 'highwater_mirror_stopped_partitions{job="mirror",instance="a",source="A",target="B"}', values: 0x20 1x3 0x70}
      - {series: 'kafka_consumer_fetch_manager_records_lag{job="mirror",instance="a",clientid="\"A->B|MirrorSourceConnector-0|replication-consumer\"",topic="t",partition="0"}', values: 500x30 9000x3 500x60}
      - {series: 'highwater_mirror_gaps_total{job="mirror",instance="a",source="A",target="B",cause="deleted"}', values: 0x90}
      - {series: 'process_start_time_seconds{job="mirror",instance="a"}', values: 0x20 stale _ 1380x70}
      - {series: 'up{job="other",instance="a"}', values: 0x90}
    promql_expr_test:
      - expr: &fired count without (alertstate, severity) (last_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 90m
        exp_samples: []

  - name: the process has stopped
    interval: 1m
    input_series:
      - {series: 'up{job="mirror",instance="a"}', values: 1x20 0x70}
      - {series: 'highwater_mirror_source_up{job="mirror",instance="a",source="A",target="B"}', values: 1x20 stale}
    promql_expr_test:
      - expr: *fired
        eval_time: 90m
        exp_samples: [{labels: '{alertname="HighwaterMirrorDown",job="mirror",instance="a"}', value: 1}]

  - name: a partition is not copied
    interval: 1m
    input_series:
      - {series: 'highwater_mirror_stopped_partitions{job="mirror",instance="a",source="A",target="B"}', values: 0x20 1x70}
    promql_expr_test:
      - expr: *fired
        eval_time: 90m
        exp_samples: [{labels: '{alertname="HighwaterMirrorStopped",job="mirror",instance="a",source="A",target="B"}', value: 1}]

  - name: the source does not answer
    interval: 1m
    input_series:
      - {series: 'highwater_mirror_source_up{job="mirror",instance="a",source="A",target="B"}', values: 1x20 0x70}
    promql_expr_test:
      - expr: *fired
        eval_time: 90m
        exp_samples: [{labels: '{alertname="HighwaterMirrorSourceDown",job="mirror",instance="a",source="A",target="B"}', value: 1}]

  - name: the copy keeps falling behind
    interval: 1m
    input_series:
      - {series: 'kafka_consumer_fetch_manager_records_lag{job="mirror",instance="a",clientid="\"A->B|MirrorSourceConnector-0|replication-consumer\"",topic="t",partition="0"}', values: 0+100x90}
    promql_expr_test:
      - expr: *fired
        eval_time: 90m
        exp_samples: [{labels: '{alertname="HighwaterMirrorLagGrows",job="mirror",instance="a",clientid="\"A->B|MirrorSourceConnector-0|replication-consumer\"",topic="t",partition="0"}', value: 1}]

  - name: a gap
    interval: 1m
    input_series:
      - {series: 'highwater_mirror_gaps_total{job="mirror",instance="a",source="A",target="B",cause="deleted"}', values: 0x70 1x20}
      - {series: 'process_start_time_seconds{job="mirror",instance="a"}', values: 0x90}
    promql_expr_test:
      - expr: *fired
        eval_time: 90m
        exp_samples: [{labels: '{alertname="HighwaterMirrorGap",job="mirror",instance="a",source="A",target="B",cause="deleted"}', value: 1}]

  - name: an old gap, and a scrape that fails
    interval: 1m
    input_series:
      - {series: 'highwater_mirror_gaps_total{job="mirror",instance="a",source="A",target="B",cause="deleted"}', values: 0 1x70 stale 1x110}
      - {series: 'process_start_time_seconds{job="mirror",instance="a"}', values: 0x71 stale 0x110}
    promql_expr_test:
      - expr: count by (alertname) (last_over_time(ALERTS{alertstate="firing",alertname="HighwaterMirrorGap"}[110m]))
        eval_time: 3h
        exp_samples: []

  - name: an old gap, a restart, and a new gap before the first scrape
    interval: 1m
    input_series:
      - {series: 'highwater_mirror_gaps_total{job="mirror",instance="a",source="A",target="B",cause="deleted"}', values: 0 1x70 stale 1x20}
      - {series: 'process_start_time_seconds{job="mirror",instance="a"}', values: 0x71 stale 4350x20}
    promql_expr_test:
      - expr: count by (alertname) (last_over_time(ALERTS{alertstate="firing",alertname="HighwaterMirrorGap"}[15m]))
        eval_time: 90m
        exp_samples: [{labels: '{alertname="HighwaterMirrorGap"}', value: 1}]
