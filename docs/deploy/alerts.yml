# Prometheus alert rules for one cluster, whose nodes are scraped by the job kafka.
groups:
  - name: pykbroker
    rules:
      - alert: ClusterDown
        expr: absent(up{job="kafka"} == 1)
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "No node is serving, or Prometheus has no targets in the job kafka."}
      - alert: NodeDown
        expr: up{job="kafka"} == 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} is down or still starting."}
      - alert: NoActiveController
        # Without a running broker, the sum is empty instead of 0.
        expr: (sum(kafka_controller_kafkacontroller_activecontrollercount) or vector(0)) != 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The cluster does not have exactly one controller, so failed leaders are not replaced."}
      - alert: MetadataStoreLost
        expr: pykbroker_metadata_store_connected == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} cannot reach a majority of the voters."}
      - alert: VoterOutOfSync
        expr: pykbroker_quorum_voters_out_of_sync > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "A voter does not count towards a majority. Do not stop another one."}
      - alert: OfflinePartitions
        expr: sum(kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} partitions have no leader."}
      - alert: UnderMinIsrPartitions
        expr: sum(kafka_server_replicamanager_underminisrpartitioncount) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} partitions reject acks=all writes."}
      - alert: UnderReplicatedPartitions
        expr: sum(kafka_server_replicamanager_underreplicatedpartitions) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} partitions have a replica that is out of sync."}
      - alert: ConsumerGroupStalled
        # `max by` drops the instance, which changes when the group's coordinator moves. `pykbroker copy` is idle between its runs.
        expr: >-
          max by (consumergroup, topic) (kafka_consumergroup_lag_sum{consumergroup!~"pykbroker-copy-.*"}) > 0
          unless max by (consumergroup, topic) (kafka_consumergroup_current_offset_sum)
          != max by (consumergroup, topic) (kafka_consumergroup_current_offset_sum offset 5m)
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "Group {{ $labels.consumergroup }} has a lag of {{ $value }} in {{ $labels.topic }}, and its offsets do not advance."}
      - alert: ConsumerGroupNeverCommitted
        # Only new records count, because a consumer with auto.offset.reset=latest skips the old ones without a commit.
        expr: >-
          max by (consumergroup, topic, partition) (pykbroker_consumergroup_uncommitted_partition_records{consumergroup!~"pykbroker-copy-.*"})
          > min by (consumergroup, topic, partition) (min_over_time(pykbroker_consumergroup_uncommitted_partition_records[1d]))
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.topic }}-{{ $labels.partition }} has new records, but group {{ $labels.consumergroup }} has never committed an offset there."}
      - alert: ReplicaDamaged
        expr: pykbroker_log_damaged > 0
        labels: {severity: warning}
        annotations:
          summary: >-
            The replica of {{ $labels.topic }}-{{ $labels.partition }} on {{ $labels.instance }} is damaged within offsets
            {{ $labels.first_offset }} to {{ $labels.last_offset }}. See 'Repair a damaged replica' in `pykbroker manual damaged-replicas`.
      - alert: ReplicaRepaired
        expr: max_over_time(pykbroker_log_repair_finished_timestamp_seconds[1d]) > time() - 86400
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} has repaired a damaged replica in the last day. Check its disk."}
      - alert: BrokerSaturated
        expr: kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent < 0.1
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} has almost no idle time. Its log names the request types that take it."}
      - alert: LogsRejectWrites
        expr: pykbroker_logs_rejecting_writes > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} logs on {{ $labels.instance }} reject writes. Repair its disk, and then restart it."}
      - alert: DiskHangs
        expr: pykbroker_disk_hanging > 0
        labels: {severity: critical}
        annotations: {summary: "The flushes of {{ $labels.path }} on {{ $labels.instance }} hang. Check its disk."}
      - alert: DiskAlmostFull
        expr: pykbroker_disk_free_bytes / pykbroker_disk_size_bytes < 0.15
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.path }} on {{ $labels.instance }} has less than 15% free space."}
      - alert: LogDirectoryFull
        expr: pykbroker_log_dir_full > 0
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.path }} on {{ $labels.instance }} is full. Its log names the client that wrote most."}
      - alert: SizeLimitBlocksTopic
        expr: pykbroker_log_dir_limit_blocked_topic > 0
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} is above its size limit, and takes no records of {{ $labels.topic }}."}
      - alert: SizeLimitDeletesRecords
        expr: pykbroker_log_dir_limit_trimmed_topic > 0
        labels: {severity: warning}
        annotations: {summary: "The size limit of {{ $labels.instance }} deletes the oldest records of {{ $labels.topic }}."}
      - alert: SizeLimitOvertakesGroup
        expr: pykbroker_log_dir_limit_overtaken_group > 0
        labels: {severity: critical}
        annotations: {summary: "Group {{ $labels.consumergroup }} has lost unread records of {{ $labels.topic }} to the size limit."}
      - alert: CertificateExpiresSoon
        expr: pykbroker_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations: {summary: "A certificate of listener {{ $labels.listener }} on {{ $labels.instance }} expires within 14 days."}
