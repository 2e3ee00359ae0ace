# The parts to add to Prometheus's configuration. Keep the job of the exporter that you use; both yield the same series.
# Run one exporter for each PostgreSQL server: the alerts and the dashboard tell servers apart by "instance".
global:
  scrape_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: postgres_exporter
    static_configs:
      - targets: ['localhost:9187']

  - job_name: sql_exporter
    static_configs:
      - targets: ['localhost:9237']
    metric_relabel_configs:
      - {source_labels: [metric], regex: '(qlog_.+)', target_label: __name__}
      - {source_labels: [metric, datname], regex: 'qlog_\w+;(.*)', target_label: database}
      # Leave this line out if the exporter also runs queries of your own that need these labels.
      - {action: labeldrop, regex: 'metric|datname|col|driver|host|user'}
