# A Prometheus configuration for the members; see docs/operations/deploying-a-service.md. Keep the job that you need.

global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  # The hosts of mosaik.service, with MOSAIK_METRICS=0.0.0.0:9400 in mosaik.env.
  - job_name: mosaik-hosts
    static_configs:
      - targets: ["a.example:9400", "b.example:9400", "c.example:9400"]

  # The pods of mosaik.yaml, ready or not. The service account of Prometheus has to list and watch pods.
  - job_name: mosaik
    kubernetes_sd_configs:
      - role: pod
        selectors:
          - role: pod
            label: app=mosaik
    relabel_configs:
      - source_labels: [__meta_kubernetes_pod_container_port_name]
        regex: metrics
        action: keep
      # The alerting rules tell deployments apart by this label.
      - source_labels: [__meta_kubernetes_namespace]
        target_label: namespace
      # A pod's address changes with each restart, which would start new series and reset pending alerts.
      - source_labels: [__meta_kubernetes_pod_name]
        target_label: instance
