# An example configuration for `./dev cluster`, using the rule files in this directory. See docs/guides/monitoring.md.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - cluster.rules.yml
  - quoral.rules.yml

scrape_configs:
  # The members. `quoralctl member list` writes members.json, and Prometheus reloads it when it changes.
  - job_name: quoral-etcd
    file_sd_configs:
      - files: [members.json]
    relabel_configs:
      - target_label: cluster
        replacement: quoral

  # The number of instances by service and state. With authentication, it needs a user who may read /services/.
  - job_name: quoral-services
    metrics_path: /v3/services/metrics
    file_sd_configs:
      - files: [members.json]
    # This leaves `up` without the label, so that queries for a cluster count each member once.
    metric_relabel_configs:
      - target_label: cluster
        replacement: quoral

  # The service instances that are registered in the cluster. One responding member is enough.
  - job_name: services
    http_sd_configs:
      - url: http://127.0.0.1:12379/v3/targets
      - url: http://127.0.0.1:22379/v3/targets
      - url: http://127.0.0.1:32379/v3/targets
    relabel_configs:
      - source_labels: [__meta_quoral_service]
        target_label: service
      - source_labels: [__meta_quoral_instance]
        target_label: name
