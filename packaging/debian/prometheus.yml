# Configuration for Debian's prometheus package. It expects the alert rules and certificates in /etc/prometheus/quoral.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - quoral/*.rules.yml

alerting:
  alertmanagers:
    - static_configs:
        - targets: [localhost:9093]

scrape_configs:
  # The alert rules select jobs whose name contains "etcd".
  - job_name: quoral-etcd
    scheme: https
    tls_config: &tls
      ca_file: quoral/ca.crt
      cert_file: quoral/client.crt
      key_file: quoral/client.key
    file_sd_configs:
      - files: [quoral/members.yml] # reloaded when it changes
    relabel_configs:
      - target_label: cluster
        replacement: quoral

  # The number of instances by service and state. With authentication, the certificate's user must read /services/.
  - job_name: quoral-services
    metrics_path: /v3/services/metrics
    scheme: https
    tls_config: *tls
    file_sd_configs:
      - files: [quoral/members.yml]
    metric_relabel_configs:
      - target_label: cluster
        replacement: quoral
