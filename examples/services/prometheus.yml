# Prometheus 2.28 or newer scrapes /metrics of each registered service, and of the daemon on this machine.
#
#     prometheus --config.file prometheus.yml --storage.tsdb.path data
#
# It needs a daemon on this machine with `http = 8500`.

global:
  # Short, so that an experiment shows its result at once. 15s is usual.
  scrape_interval: 2s

scrape_configs:
  # Targets have the labels `service` and `member`. Those of a member that is down stay, with `up == 0`.
  - job_name: services
    http_sd_configs:
      - url: http://127.0.0.1:8500/sd/prometheus
        refresh_interval: 2s

  - job_name: chinwag
    static_configs:
      - targets: [127.0.0.1:8500]
