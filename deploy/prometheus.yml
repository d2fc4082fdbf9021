# A Prometheus configuration for dlog. Copy it and alerts.yml into one directory, list your nodes
# below, and run:
#
#   prometheus --config.file=prometheus.yml
#
# docs/reference/metrics.md lists every metric.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: dlog
    static_configs:
      # Each node's --ops-listen. These are the addresses of `dlog dev` and of the Compose cluster.
      - targets:
          - 127.0.0.1:7413
          - 127.0.0.1:7423
          - 127.0.0.1:7433
