# Has the Prometheus Operator scrape the pods of mosaik.yaml, in place of prometheus.yml. Apply it in their
# namespace, with the labels that the `podMonitorSelector` of your Prometheus asks for.

apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: mosaik
spec:
  selector:
    matchLabels:
      app: mosaik
  podMetricsEndpoints:
    - port: metrics
      interval: 15s
      relabelings:
        # A pod's address changes with each restart, which would start new series and reset pending alerts.
        - sourceLabels: [__meta_kubernetes_pod_name]
          targetLabel: instance
