# Alerting rules for dlog. The severity `page` needs attention at once, and `ticket` can wait for
# working hours. Tests check each expression against a node's /metrics, and each runbook link.
groups:
  - name: dlog
    rules:
      - alert: DlogNodeDown
        expr: up{job="dlog"} == 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} does not respond"
          runbook: docs/operating/runbook-nodes.md#a-node-is-down

      - alert: DlogNodeNotReady
        expr: dlog_ready == 0
        for: 2m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} does not accept writes; its /readyz gives the reason"
          runbook: docs/operating/runbook-nodes.md#a-node-is-not-ready

      - alert: DlogPartitionsWithoutLeader
        expr: dlog_replicas_without_leader > 0
        for: 30s
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} sees {{ $value }} partitions without a leader"
          runbook: docs/operating/runbook-nodes.md#there-is-no-leader

      - alert: DlogWritesStalled
        expr: dlog_partitions_stalled > 0
        for: 30s
        labels:
          severity: page
        annotations:
          summary: "Writes wait for seconds in {{ $value }} partitions that {{ $labels.instance }} leads"
          runbook: docs/operating/runbook-nodes.md#writes-wait-for-seconds

      - alert: DlogLinkBlocked
        expr: dlog_links_blocked > 0
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: "Large messages from {{ $labels.instance }} don't reach {{ $value }} of its peers"
          runbook: docs/operating/runbook-nodes.md#a-link-loses-large-messages

      - alert: DlogLinkDown
        expr: dlog_links_down > 0
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} doesn't reach {{ $value }} peers that others reach"
          runbook: docs/operating/runbook-nodes.md#a-link-is-down

      - alert: DlogMetadataBehind
        expr: dlog_metadata_behind > 0
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: "The cluster metadata of {{ $labels.instance }} is out of date"
          runbook: docs/operating/runbook-nodes.md#a-link-is-down

      - alert: DlogDeletionsWait
        expr: dlog_deletions_wait > 0
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} deletes nothing, so its disk fills"
          runbook: docs/operating/runbook-nodes.md#deletions-wait

      - alert: DlogUnderReplicated
        expr: dlog_partitions_under_replicated > 0
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} are under-replicated; one more failure may stop writes"
          runbook: docs/operating/runbook-nodes.md#partitions-are-under-replicated

      - alert: DlogDiskFull
        expr: max by (instance) (dlog_disk_full) > 0
        labels:
          severity: page
        annotations:
          summary: "The disk of {{ $labels.instance }} is full, and the node rejects records"
          runbook: docs/operating/runbook-storage.md#a-disk-is-full

      - alert: DlogDiskNearlyFull
        expr: dlog_disk_free_bytes / dlog_disk_capacity_bytes < 0.15
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} free"
          runbook: docs/operating/runbook-storage.md#a-disk-is-full

      - alert: DlogJournalDiskNearlyFull
        expr: dlog_journal_disk_free_bytes < 268435456
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "The journal's disk of {{ $labels.instance }} has {{ $value | humanize1024 }}B free"
          runbook: docs/operating/journal-disk.md#the-journals-disk-is-full

      - alert: DlogDiskStuck
        expr: max by (instance) (dlog_disk_stuck) > 0
        labels:
          severity: page
        annotations:
          summary: "The disk of {{ $labels.instance }} does not respond"
          runbook: docs/operating/runbook-storage.md#a-disk-is-stuck

      - alert: DlogDiskSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(dlog_journal_sync_duration_seconds_bucket[5m]))) > 0.1
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "The p99 sync latency of {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          runbook: docs/operating/runbook-storage.md#a-disk-is-slow

      - alert: DlogDataDamaged
        expr: increase(dlog_faults_found_total[1d]) > 0
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} found damaged data on its disk; the disk may be failing"
          runbook: docs/operating/runbook-storage.md#data-is-damaged

      - alert: DlogCorruptDataTold
        expr: increase(dlog_errors_total{code="corrupt_data"}[15m]) > 0
        labels:
          severity: page
        annotations:
          summary: "Consumers of {{ $labels.instance }} requested damaged data of which no replica has an intact copy"
          runbook: docs/operating/runbook-storage.md#data-is-damaged

      - alert: DlogTransactionStuck
        expr: dlog_transaction_oldest_seconds > 600
        labels:
          severity: ticket
        annotations:
          summary: "A transaction coordinated by {{ $labels.instance }} has held readers back for over 10 minutes"
          runbook: docs/operating/runbook-clients.md#a-transaction-is-stuck

      - alert: DlogTopicFull
        expr: dlog_full_partitions > 0
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} are full and refuse records"
          runbook: docs/operating/runbook-storage.md#a-topic-is-full

      - alert: DlogCompactionStalled
        expr: dlog_compaction_stalled_partitions > 0
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "Compaction of {{ $value }} partitions led by {{ $labels.instance }} makes no progress"
          runbook: docs/operating/runbook-storage.md#a-compacted-topic-keeps-growing

      - alert: DlogClocksDiffer
        expr: dlog_wall_clock_agrees == 0
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the others; time-based retention is suspended there"
          runbook: docs/operating/runbook-nodes.md#clocks-differ

      - alert: DlogLeadersChange
        expr: rate(dlog_leader_changes_total[15m]) > 0.05
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} sees frequent leader changes"
          runbook: docs/operating/runbook-nodes.md#leaders-keep-changing

      - alert: DlogClientsTurnedAway
        expr: sum by (instance, code) (rate(dlog_errors_total{code=~"overloaded|timeout|internal"}[5m])) > 0
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} returns {{ $labels.code }} to clients"
          runbook: docs/operating/runbook-clients.md#clients-are-rejected

      - alert: DlogConnectionsTurnedAway
        expr: sum by (instance, listener) (rate(dlog_connections_turned_away_total{reason=~"full|address_full"}[5m])) > 0
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} has reached its connection limit ({{ $labels.listener }})"
          runbook: docs/operating/runbook-clients.md#clients-are-rejected

      - alert: DlogFewFileDescriptors
        expr: dlog_process_open_fds / dlog_process_max_fds > 0.8
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors"
          runbook: docs/operating/runbook-clients.md#clients-are-rejected

      - alert: DlogGroupBehind
        expr: max by (group, topic) (dlog_group_lag_seconds) > 3600
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "Consumer group {{ $labels.group }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}"
          runbook: docs/operating/runbook-clients.md#a-consumer-group-is-stuck

      - alert: DlogGroupLagUnknown
        expr: dlog_group_lags_unknown > 0
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} can't measure {{ $value }} lags of consumer groups"
          runbook: docs/operating/runbook-clients.md#a-consumer-group-is-stuck

      - alert: DlogGroupLostRecords
        expr: max by (group, topic) (dlog_group_lost_records) > 0
        labels:
          severity: ticket
        annotations:
          summary: "{{ $value }} records of {{ $labels.topic }} were deleted before consumer group {{ $labels.group }} read them"
          runbook: docs/operating/runbook-clients.md#a-consumer-group-is-stuck

      - alert: DlogQueueLostJobs
        expr: delta((max by (queue) (dlog_queue_jobs{state="lost"}))[1h:1m]) > 0
        labels:
          severity: ticket
        annotations:
          summary: "Jobs of queue {{ $labels.queue }} were deleted before they were finished"
          runbook: docs/operating/runbook-clients.md#a-queue-loses-or-holds-jobs

      - alert: DlogQueueDeadJobs
        expr: delta((max by (queue) (dlog_queue_jobs{state="dead"}))[1h:1m]) > 0 or max by (queue) (dlog_queue_dead_jobs_kept) > 0
        labels:
          severity: ticket
        annotations:
          summary: "Queue {{ $labels.queue }} has dead jobs"
          runbook: docs/operating/runbook-clients.md#a-queue-loses-or-holds-jobs

      - alert: DlogQueueBehind
        expr: max by (queue) (dlog_queue_oldest_ready_seconds) > 3600
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "The oldest ready job of queue {{ $labels.queue }} is {{ $value | humanizeDuration }} old"
          runbook: docs/operating/runbook-clients.md#a-queue-loses-or-holds-jobs

      - alert: DlogMirrorStale
        expr: max by (topic) (dlog_mirror_age_seconds) > 300
        labels:
          severity: ticket
        annotations:
          summary: "The copy of {{ $labels.topic }} is {{ $value | humanizeDuration }} old"
          runbook: docs/operating/runbook-clients.md#a-mirror-has-stopped

      - alert: DlogMirrorLostRecords
        expr: max by (topic) (dlog_mirror_lost_offsets) > 0
        labels:
          severity: ticket
        annotations:
          summary: "The copy of {{ $labels.topic }} lacks {{ $value }} offsets of its source"
          runbook: docs/operating/runbook-clients.md#a-mirror-has-stopped

      - alert: DlogStoreFails
        expr: sum by (instance) (rate(dlog_tier_errors_total[2m])) > 0
        for: 10m
        labels:
          severity: page
        annotations:
          summary: "Requests of {{ $labels.instance }} to the store fail, so its disk may fill and old records be unreadable"
          runbook: docs/operating/runbook-storage.md#tiered-storage

      - alert: DlogUploadsBehind
        expr: min_over_time(dlog_tier_behind_bytes[15m]) > 1073741824
        labels:
          severity: ticket
        annotations:
          summary: "At least {{ $value | humanize1024 }}B on {{ $labels.instance }} have waited for their upload for 15 minutes"
          runbook: docs/operating/runbook-storage.md#tiered-storage

      - alert: DlogCertificateExpires
        expr: dlog_certificate_expires_timestamp_seconds - time() < 30 * 86400
        labels:
          severity: ticket
        annotations:
          summary: "The certificate of {{ $labels.instance }} or its CA expires in {{ $value | humanizeDuration }}"
          runbook: docs/operating/runbook-clients.md#a-certificate-or-token-expires

      - alert: DlogVersionsDiffer
        expr: count(count by (version) (dlog_build_info)) > 1
        for: 1d
        labels:
          severity: ticket
        annotations:
          summary: "The nodes have run {{ $value }} different versions for a day"
          runbook: docs/operating/runbook-nodes.md#versions-differ
