# Alert rules for Highwater. List this file under rule_files in prometheus.yml.
# Each runbook_url names a page of docs/runbooks. Change its prefix to use your own copy.
#
# They expect one job for each cluster, which scrapes /metrics of every broker and every controller.
# "critical" means that clients are failing or data is at risk. "warning" can wait for the morning.
groups:
  - name: highwater-cluster
    rules:
      - alert: HighwaterQuorumLost
        expr: count by (job) (highwater_ready) unless sum by (job) (kafka_controller_kafkacontroller_activecontrollercount) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no active controller, so no partition can fail over."
          action: "Start the stopped controllers, and leave the brokers running. If most controllers have lost their disks, read highwater docs fix/quorum-loss."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/quorum-lost.md

      - alert: HighwaterPartitionsOffline
        expr: max by (job) (kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} have no leader, and can't be read or written."
          action: "Run highwater doctor, and start the brokers that it names. An unclean election is the last resort, because it can lose records."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/partitions-offline.md

      - alert: HighwaterWritesRefused
        expr: sum by (job) (kafka_server_replicamanager_underminisrpartitioncount) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} have fewer than min.insync.replicas in sync, and refuse writes with acks=all."
          action: "Run highwater doctor to see which replicas are missing and why. Stop no further broker."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/broker-lagging.md

      - alert: HighwaterUncleanElection
        expr: max by (job) (increase(kafka_controller_controllerstats_uncleanleaderelections_total[10m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has elected a leader that was not in sync. Acknowledged records may be lost."
          action: "Find the partitions in the active controller's log, and tell their users. Read highwater docs fix/unclean-election."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/unclean-election.md

      - alert: HighwaterBrokerLagging
        expr: sum by (job, follower) (highwater_follower_out_of_sync_partitions) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.follower }} of {{ $labels.job }} is out of sync in {{ $value }} partitions."
          action: "Run highwater doctor. If the broker runs, check its disk, its network and forgotten replication throttles."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/broker-lagging.md

      - alert: HighwaterFollowersFlapping
        expr: sum by (job) (rate(kafka_server_replicamanager_isrshrinks_total[5m])) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Followers in {{ $labels.job }} keep dropping out of the ISR."
          action: "Run highwater isr-changes to find the broker, and check its disk and its network."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/node-unreliable.md

  - name: highwater-nodes
    rules:
      - alert: HighwaterNodeDown
        # The second part selects the jobs that scrape Highwater, whatever their names are.
        expr: up == 0 and on (job) last_over_time(highwater_ready[1d])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} doesn't answer scrapes."
          action: "Check the machine and the node's log, and start the node. Ask highwater safe before you stop another one."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/node-down.md

      - alert: HighwaterNodeNotReady
        expr: highwater_ready == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} runs, but is not ready."
          action: "GET /readyz gives the reason. A node that is recovering its logs only needs time."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/node-down.md

      - alert: HighwaterNodeUnreliable
        expr: sum by (job, instance) (increase(highwater_liveness_verdicts_total{verdict=~".*_silent"}[1h])) > 2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has repeatedly found another node silent."
          action: "Its log names the other node and the evidence. Check that host and the link to it."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/node-unreliable.md

      - alert: HighwaterDiskAlmostFull
        expr: highwater_disk_free_bytes / highwater_disk_size_bytes < 0.1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.directory }} on {{ $labels.instance }} has only {{ $value | humanizePercentage }} free. When it is full, the directory refuses records."
          action: "Enlarge the disk, lower retention.ms of the largest topics (local.retention.ms if they are tiered), or move replicas with highwater balance. Don't delete files by hand."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/disk-full.md

      - alert: HighwaterDiskFull
        expr: highwater_disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.directory }} on {{ $labels.instance }} is full, and refuses records."
          action: "Enlarge the disk, delete a topic, or lower retention.ms of a large one that isn't tiered. Writes then resume by themselves. highwater doctor says how much is needed."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/disk-full.md

      - alert: HighwaterDiskFillingUp
        expr: predict_linear(highwater_disk_free_bytes[1h], 6 * 3600) < 0 and highwater_disk_free_bytes / highwater_disk_size_bytes < 0.4
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "At the rate of the last hour, the disk of {{ $labels.directory }} on {{ $labels.instance }} will be full within six hours."
          action: "Find the growing topic with kafka_log_log_size, and check its retention."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/disk-full.md

      - alert: HighwaterLogOffline
        expr: kafka_log_logmanager_offlinelogdirectorycount > 0 or kafka_server_replicamanager_offlinereplicacount > 0
        labels: {severity: critical}
        annotations:
          summary: "A log directory or a replica on {{ $labels.instance }} has failed."
          action: "The node's log has the error. For a directory, repair or replace the disk, and run highwater revive-dir. For a replica that stays offline, stop the node and follow the advice of highwater fsck."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/log-offline.md

      - alert: HighwaterCompactionFailing
        expr: kafka_log_logcleanermanager_uncleanable_partitions_count > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} logs on {{ $labels.instance }} can't be compacted, and grow without limit."
          action: "The node's log names the partitions and the error. highwater doctor names damaged records."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/compaction-failing.md

      - alert: HighwaterFileDescriptorsLow
        expr: (highwater_connection_descriptors_ratio > 0.9 or process_open_fds / process_max_fds > 0.9) and on (job, instance) highwater_ready
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors, or of those for connections. New connections will fail soon."
          action: "Look for a client that leaks connections, or raise the limit and restart the node."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/file-descriptors.md

      - alert: HighwaterCertificateExpiring
        expr: (highwater_certificate_expiry_timestamp_seconds or highwater_http_certificate_expiry_timestamp_seconds) - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          action: "Replace it; that needs no restart. Read highwater docs operations/security/replace-certificate."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/certificate-expiring.md

  - name: highwater-clients
    rules:
      - alert: HighwaterTransactionStuck
        # The limit is the default of transaction.max.timeout.ms. Lower it if your transactions are short.
        expr: highwater_transaction_max_age_seconds > 15 * 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A transaction on {{ $labels.instance }} began {{ $value | humanizeDuration }} ago. Consumers with read_committed wait for it."
          action: "Find it with kafka-transactions.sh list. If it is Ongoing, stop its producer and use forceTerminateTransaction. Otherwise one of its partitions refuses writes: run highwater doctor."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/transaction-open.md

      - alert: HighwaterTransactionHanging
        expr: kafka_server_replicamanager_partitionswithlatetransactionscount > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions on {{ $labels.instance }} have an open transaction that should have timed out."
          action: "Run highwater doctor. Find out whether the transaction was committed before you end it, because an abort can tear it."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/transaction-open.md

      - alert: HighwaterConsumerLagGrowing
        # A steady lag or a short burst raises nothing: the lowest lag must be above the highest one before.
        expr: >-
          max by (job, consumergroup, topic) (min_over_time(kafka_consumergroup_lag_sum[5m]))
          > 1000 + max by (job, consumergroup, topic) (max_over_time(kafka_consumergroup_lag_sum[5m] offset 10m))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.consumergroup }} keeps falling behind in {{ $labels.topic }}. Its lag is {{ $value | humanize }}."
          action: "Run highwater lag, which names the cause and the remedy."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/consumer-lag.md

      - alert: HighwaterConsumerLate
        # It counts time, so it also finds the dead consumer of a quiet topic. Leave out groups that run only now and then.
        expr: max by (job, consumergroup, topic) (highwater_group_lag_seconds) > 30 * 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A record in {{ $labels.topic }} has waited {{ $value | humanizeDuration }} for group {{ $labels.consumergroup }}."
          action: "Run highwater lag, which names the cause and the remedy."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/consumer-lag.md

      - alert: HighwaterGroupKeepsRebalancing
        # It also finds an application that fails before its first commit, and so has no lag. Leave out jobs that never commit.
        expr: max by (job, consumergroup) (max_over_time(highwater_group_lag_cause{cause="rebalancing"}[5m]))
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The members of group {{ $labels.consumergroup }} keep joining and leaving."
          action: "Run highwater lag, which names the member and its reason."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/consumer-lag.md

      - alert: HighwaterUnreadRecordsExpiring
        # Less than a day is left, and the record has waited for a third of its life. A short retention alone raises nothing.
        expr: >-
          min by (job, consumergroup, topic) (highwater_group_retention_left_seconds < 24 * 3600)
          < 2 * max by (job, consumergroup, topic) (highwater_group_lag_seconds > 120)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "In {{ $value | humanizeDuration }}, retention may delete records of {{ $labels.topic }} that group {{ $labels.consumergroup }} hasn't read, or the group's commits."
          action: "Run highwater lag. Raise the topic's retention, and start the consumers if it says that the commit expires."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/unread-records.md

      - alert: HighwaterUnreadRecordsDeleted
        # The metric stays for a day. The alert ends an hour after its last rise.
        expr: >-
          max by (job, consumergroup, topic) (highwater_group_missed_offsets) > 0
          unless max by (job, consumergroup, topic) (highwater_group_missed_offsets)
          <= max by (job, consumergroup, topic) (last_over_time(highwater_group_missed_offsets[15m] offset 1h))
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} offsets of {{ $labels.topic }} were deleted before group {{ $labels.consumergroup }} had committed them."
          action: "Run highwater lag for the offsets, and tell the application's owner."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/unread-records.md

      - alert: HighwaterUnreadRecordsUncertain
        # It lasts an hour, and returns on the last day of offsets that tiered storage still has.
        expr: >-
          max by (job, consumergroup, topic) (highwater_group_uncertain_offsets) > 0
          unless on (job, consumergroup, topic) (max_over_time(highwater_group_uncertain_offsets[1h] offset 1h) > 0
          unless on (job, consumergroup, topic) highwater_group_retention_left_seconds < 24 * 3600)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A restart hides whether {{ $value }} offsets of {{ $labels.topic }} are records that group {{ $labels.consumergroup }} hasn't read."
          action: "Run highwater lag, which names the offsets, and says whether they still exist."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/unread-records.md

      - alert: HighwaterRecordsDamaged
        expr: highwater_damaged_ranges > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has damaged records that it has not repaired."
          action: "Run highwater doctor. It names the offsets, and says whether a good copy exists."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/records-damaged.md

      - alert: HighwaterRecordsLost
        expr: highwater_unacknowledged_losses > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has given up records that may have been acknowledged."
          action: "Run highwater doctor. It names the offsets, any copy, and the command that ends this alert."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/records-lost.md

      - alert: HighwaterDiskSlow
        expr: highwater_disk_impaired > 0 unless highwater_disk_full > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.directory }} of {{ $labels.instance }} is slow, or the broker is stuck. Its partitions may have a copy less."
          action: "Read the log of highwater.liveness, and check the disk and its load. The replicas return by themselves once it is fast again."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/disk-slow.md

      - alert: HighwaterOverloaded
        expr: rate(highwater_admission_saturated_seconds_total[5m]) > 0.6
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is overloaded. Work waits for {{ $labels.resource }} {{ $labels.directory }}"
          action: "Run highwater doctor. Add to that resource, or set quotas for the busiest clients. Don't restart the broker."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/overloaded.md

      - alert: HighwaterLoginsFailing
        expr: rate(kafka_server_socket_server_metrics_failed_authentication_total[5m]) > 0 or rate(kafka_server_socket_server_metrics_failed_reauthentication_total[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Logins keep failing on listener {{ $labels.listener }} of {{ $labels.instance }}."
          action: "The node's log has the client's address and the reason. Check its password or certificate."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/logins-failing.md

      - alert: HighwaterUploadsStalled
        expr: highwater_remote_copy_stalled_seconds > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Uploads from {{ $labels.instance }} have stalled for {{ $value | humanizeDuration }}, so its disks are filling."
          action: "Run highwater config check --remote on that node."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/remote-storage.md

      - alert: HighwaterRemoteReadsFailing
        expr: sum by (job, instance) (rate(kafka_server_brokertopicmetrics_remotefetcherrors_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps failing to read old records from remote storage."
          action: "The node's log names the object and the reason."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/remote-storage.md

      - alert: HighwaterRemoteDeletionsFailing
        expr: sum by (job, instance) (rate(kafka_server_brokertopicmetrics_remotedeleteerrors_total[15m])) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps failing to delete objects, so records outlast their retention."
          action: "Run highwater doctor, and then highwater config check --remote on that node."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/remote-storage.md

      - alert: HighwaterRemoteCatalogDamaged
        expr: increase(highwater_remote_catalog_bad_records_total[1h]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has skipped records of __remote_log_metadata."
          action: "Find out who writes to that topic, and run highwater fsck --remote."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/remote-storage.md

      - alert: HighwaterRemoteRecordsUnlisted
        expr: highwater_remote_incomplete_partitions > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} leads partitions with records that are neither local nor in __remote_log_metadata."
          action: "Run highwater doctor, which checks that topic's retention. Delete no objects."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/remote-storage.md

      - alert: HighwaterPrimaryWaiting
        expr: max by (job) (highwater_standby_waiting) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} serves nobody until its standby confirms that it was not promoted."
          action: "Start the standby or repair the link. If it is gone, run highwater standby promote on this cluster."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/standby.md

      - alert: HighwaterStandbyBehind
        expr: max by (job) (highwater_standby_lag_seconds) > 30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} is {{ $value | humanizeDuration }} behind its primary."
          action: "Run highwater standby status. Check the link and the disks."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/standby.md

      - alert: HighwaterStandbyProblem
        expr: max by (job) (highwater_standby_problems) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} could not switch with the other cluster of its pair."
          action: "Run highwater standby status. It names the problem."
          runbook_url: https://github.com/highwater/highwater/blob/main/docs/runbooks/standby.md
