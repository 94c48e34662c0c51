rule_files: [../../../../deploy/prometheus/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a dead consumer of a quiet topic with a retention of three hours
    interval: 1m
    input_series:
      - series: 'highwater_group_lag_seconds{job="kafka",instance="b1",consumergroup="shop",topic="orders"}'
        values: 0+60x120
      - series: 'highwater_group_retention_left_seconds{job="kafka",instance="b1",consumergroup="shop",topic="orders"}'
        values: 10800-60x120
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing",consumergroup="shop"})
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing",consumergroup="shop"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="HighwaterConsumerLate"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing",consumergroup="shop"})
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="HighwaterConsumerLate"}', value: 1}
          - {labels: '{alertname="HighwaterUnreadRecordsExpiring"}', value: 1}

  - name: a late group with days left
    interval: 1m
    input_series:
      - series: 'highwater_group_lag_seconds{job="kafka",instance="b1",consumergroup="shop",topic="orders"}'
        values: 300000x20
      - series: 'highwater_group_retention_left_seconds{job="kafka",instance="b1",consumergroup="shop",topic="orders"}'
        values: 300000x20
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing",consumergroup="shop"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="HighwaterConsumerLate"}', value: 1}

  - name: a healthy group whose records have old timestamps
    interval: 1m
    input_series:
      - series: 'highwater_group_lag_seconds{job="kafka",instance="b1",consumergroup="shop",topic="orders"}'
        values: 30x120
      - series: 'highwater_group_retention_left_seconds{job="kafka",instance="b1",consumergroup="shop",topic="orders"}'
        values: 0x120
      - series: 'highwater_group_missed_offsets{job="kafka",instance="b1",consumergroup="shop",topic="orders"}'
        values: 0x120
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing",consumergroup="shop"}[2h]))
        eval_time: 2h
        exp_samples: []

  - name: a pause of ten minutes with a retention of an hour
    interval: 1m
    input_series:
      - series: 'highwater_group_lag_seconds{job="kafka",instance="b1",consumergroup="shop",topic="orders"}'
        values: 0+60x10 0x110
      - series: 'highwater_group_retention_left_seconds{job="kafka",instance="b1",consumergroup="shop",topic="orders"}'
        values: 3600-60x10 stale
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing",consumergroup="shop"}[2h]))
        eval_time: 2h
        exp_samples: []

  - name: a loss, and another one later
    interval: 1m
    input_series:
      - series: 'highwater_group_missed_offsets{job="kafka",instance="b1",consumergroup="shop",topic="orders"}'
        values: 0x9 90x79 95x20
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing",consumergroup="shop"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing",consumergroup="shop"})
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="HighwaterUnreadRecordsDeleted"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing",consumergroup="shop"})
        eval_time: 80m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing",consumergroup="shop"})
        eval_time: 95m
        exp_samples:
          - {labels: '{alertname="HighwaterUnreadRecordsDeleted"}', value: 1}

  - name: a loss before the first scrape
    interval: 1m
    input_series:
      - series: 'highwater_group_missed_offsets{job="kafka",instance="b1",consumergroup="shop",topic="orders"}'
        values: 90x10
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing",consumergroup="shop"})
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="HighwaterUnreadRecordsDeleted"}', value: 1}

  - name: an old loss, of which a part is forgotten
    interval: 1m
    input_series:
      - series: 'highwater_group_missed_offsets{job="kafka",instance="b1",consumergroup="shop",topic="orders"}'
        values: 90x99 40x20
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing",consumergroup="shop"})
        eval_time: 110m
        exp_samples: []

  - name: an old loss, and a scrape that has failed
    interval: 1m
    input_series:
      - series: 'highwater_group_missed_offsets{job="kafka",instance="b1",consumergroup="shop",topic="orders"}'
        values: 90x69 stale 90x80
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing",consumergroup="shop"})
        eval_time: 130m
        exp_samples: []

  - name: uncertain offsets in tiered storage
    interval: 1m
    input_series:
      - series: 'highwater_group_uncertain_offsets{job="kafka",instance="b1",consumergroup="shop",topic="orders"}'
        values: 3x140
      - series: 'highwater_group_retention_left_seconds{job="kafka",instance="b1",consumergroup="shop",topic="orders"}'
        values: 93600-60x140
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing",consumergroup="shop"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="HighwaterUnreadRecordsUncertain"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing",consumergroup="shop"})
        eval_time: 90m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing",consumergroup="shop"})
        eval_time: 130m
        exp_samples:
          - {labels: '{alertname="HighwaterUnreadRecordsUncertain"}', value: 1}
