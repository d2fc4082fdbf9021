# What to be woken for (severity page) and what to look at in the morning (ticket). Each runbook is a section of docs/operations.md.
# Tests hold each expression against a node's own /metrics, and each runbook against the headings.
groups:
  - name: dlog
    rules:
      - alert: DlogNodeDown
        expr: up{job="dlog"} == 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          runbook: docs/operations.md#a-node-is-down

      - alert: DlogNodeNotReady
        expr: dlog_ready == 0
        for: 2m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} takes no writes; its /readyz says why"
          runbook: docs/operations.md#a-node-isnt-ready

      - alert: DlogPartitionsWithoutLeader
        expr: dlog_replicas_without_leader > 0
        for: 30s
        labels:
          severity: page
        annotations:
          summary: "{{ $value }} partitions take no writes, as {{ $labels.instance }} sees it"
          runbook: docs/operations.md#nobody-leads

      - alert: DlogUnderReplicated
        expr: dlog_partitions_under_replicated > 0
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} miss a replica: one more failure may stop writes"
          runbook: docs/operations.md#replicas-are-missing

      - alert: DlogDiskFull
        expr: max by (instance) (dlog_disk_full) > 0
        labels:
          severity: page
        annotations:
          summary: "the disk of {{ $labels.instance }} is full: it takes no records"
          runbook: docs/operations.md#a-disk-is-full

      - alert: DlogDiskNearlyFull
        expr: dlog_disk_free_bytes / dlog_disk_capacity_bytes < 0.15
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "the disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} left"
          runbook: docs/operations.md#a-disk-is-full

      - alert: DlogDiskStuck
        expr: max by (instance) (dlog_disk_stuck) > 0
        labels:
          severity: page
        annotations:
          summary: "the disk of {{ $labels.instance }} doesn't answer: nothing is led there"
          runbook: docs/operations.md#a-disk-is-stuck

      - alert: DlogDiskSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(dlog_journal_sync_duration_seconds_bucket[5m]))) > 0.1
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "one of a hundred syncs of {{ $labels.instance }} takes {{ $value | humanizeDuration }}, and acks wait for them"
          runbook: docs/operations.md#a-disk-is-slow

      - alert: DlogDataDamaged
        expr: increase(dlog_faults_found_total[1d]) > 0
        labels:
          severity: ticket
        annotations:
          summary: "the disk of {{ $labels.instance }} loses bytes: they are mended from other replicas, but it may lose more"
          runbook: docs/operations.md#data-is-damaged

      - alert: DlogCorruptDataTold
        expr: increase(dlog_errors_total{code="corrupt_data"}[15m]) > 0
        labels:
          severity: page
        annotations:
          summary: "readers of {{ $labels.instance }} are refused data that no replica has whole"
          runbook: docs/operations.md#data-is-damaged

      - alert: DlogClocksDiffer
        expr: dlog_wall_clock_agrees == 0
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "the wall clock of {{ $labels.instance }} isn't that of the others: nothing is dropped by age there"
          runbook: docs/operations.md#clocks-differ

      - alert: DlogLeadersChange
        expr: rate(dlog_leader_changes_total[15m]) > 0.05
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "leaders keep changing without a restart, as {{ $labels.instance }} sees it"
          runbook: docs/operations.md#leaders-keep-changing

      - alert: DlogClientsTurnedAway
        expr: sum by (instance, code) (rate(dlog_errors_total{code=~"overloaded|timeout|internal"}[5m])) > 0
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} answers clients with {{ $labels.code }}"
          runbook: docs/operations.md#clients-are-turned-away

      - alert: DlogConnectionsTurnedAway
        expr: sum by (instance, listener) (rate(dlog_connections_turned_away_total{reason=~"full|address_full"}[5m])) > 0
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} has no place left for connections ({{ $labels.listener }})"
          runbook: docs/operations.md#clients-are-turned-away

      - alert: DlogFewFileDescriptors
        expr: dlog_process_open_fds / dlog_process_max_fds > 0.8
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its file descriptors open"
          runbook: docs/operations.md#clients-are-turned-away

      - alert: DlogGroupBehind
        expr: max by (group, topic) (dlog_group_lag_seconds) > 3600
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "consumer group {{ $labels.group }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}"
          runbook: docs/operations.md#a-consumer-group-is-stuck

      - alert: DlogGroupLostRecords
        expr: max by (group, topic) (dlog_group_lost_records) > 0
        labels:
          severity: ticket
        annotations:
          summary: "{{ $value }} records of {{ $labels.topic }} were deleted before consumer group {{ $labels.group }} read them"
          runbook: docs/operations.md#a-consumer-group-is-stuck

      - alert: DlogCertificateExpires
        expr: dlog_certificate_expires_timestamp_seconds - time() < 30 * 86400
        labels:
          severity: ticket
        annotations:
          summary: "the certificate of {{ $labels.instance }} or its CA ends in {{ $value | humanizeDuration }}"
          runbook: docs/operations.md#a-certificate-or-token-ends

      - alert: DlogVersionsDiffer
        expr: count(count by (version) (dlog_build_info)) > 1
        for: 1d
        labels:
          severity: ticket
        annotations:
          summary: "the nodes have run {{ $value }} versions for a day: was an upgrade forgotten?"
          runbook: docs/operations.md#versions-differ
