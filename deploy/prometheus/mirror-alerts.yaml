# Alert rules for Highwater's MirrorMaker. List this file under rule_files in prometheus.yml.
# Each runbook_url names a page of docs/runbooks. Change its prefix to use your own copy.
#
# They expect a job that scrapes /metrics of every process of MirrorMaker.
groups:
  - name: highwater-mirror
    rules:
      - alert: HighwaterMirrorDown
        expr: up == 0 and on (job, instance) last_over_time(highwater_mirror_source_up[1d])
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "MirrorMaker on {{ $labels.instance }} doesn't answer."
          action: "Start it. highwater mirror status shows whether other processes run its flows."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/mirror-behind.md

      - alert: HighwaterMirrorStopped
        expr: highwater_mirror_stopped_partitions > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.source }}->{{ $labels.target }} doesn't copy {{ $value }} of its partitions."
          action: "Run highwater mirror status. It names each one, with the reason and the remedy."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/mirror-behind.md

      - alert: HighwaterMirrorSourceDown
        expr: highwater_mirror_source_up == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.source }}->{{ $labels.target }} can't reach its source."
          action: "Check that cluster and the network. The lag stands still meanwhile."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/mirror-behind.md

      - alert: HighwaterMirrorGap
        # The count differs from the last one seen an hour ago, or the process has started since.
        expr: |
          (highwater_mirror_gaps_total > 0 unless highwater_mirror_gaps_total == last_over_time(highwater_mirror_gaps_total[1d] offset 1h))
          or (highwater_mirror_gaps_total > 0 and on (job, instance) time() - process_start_time_seconds < 3600)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.source }}->{{ $labels.target }} has found a gap with the cause {{ $labels.cause }}."
          action: "Search MirrorMaker's log for 'gap in the'. The line has the partition and the offsets."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/mirror-gap.md

      - alert: HighwaterMirrorLagGrows
        expr: min_over_time(kafka_consumer_fetch_manager_records_lag{clientid=~".*replication-consumer.*"}[5m]) > max_over_time(kafka_consumer_fetch_manager_records_lag{clientid=~".*replication-consumer.*"}[5m] offset 10m)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The copy of {{ $labels.topic }}-{{ $labels.partition }} keeps falling behind."
          action: "Run highwater mirror status. Check the target and the network, or add a process."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/mirror-behind.md
