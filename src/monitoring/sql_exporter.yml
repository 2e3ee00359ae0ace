# Configuration for Debian's prometheus-sql-exporter (justwatchcom/sql_exporter).
#
# This exporter puts "sql_" before every name and adds labels of its own. The job in prometheus.yml undoes both.
jobs:
  - name: qlog_server
    interval: 15s
    connections:  # one database that has the extension
      - postgres://prometheus@:5432/shop?host=/var/run/postgresql&sslmode=disable
    queries:
      - name: qlog_server
        help: The figures of qlog for the whole server.
        labels: [metric, role, standby, le]
        values: [value]
        query: |
          DO $$ BEGIN PERFORM set_config('search_path', extnamespace::regnamespace::text, true) FROM pg_extension WHERE extname = 'qlog'; END $$;
          SELECT metric, coalesce(labels->>'role', '') AS role, coalesce(labels->>'standby', '') AS standby,
                 coalesce(labels->>'le', '') AS le, value
          FROM qlog_metrics WHERE subsystem NOT IN ('queue', 'group') AND labels->>'queue' IS NULL

  - name: qlog_queues
    interval: 15s
    connections:  # every database that has queues
      - postgres://prometheus@:5432/shop?host=/var/run/postgresql&sslmode=disable
    queries:
      - name: qlog_queues
        help: The figures of qlog for each queue and consumer group.
        labels: [metric, datname, queue, consumer_group, le]
        values: [value]
        allow_zero_rows: true
        query: |
          DO $$ BEGIN PERFORM set_config('search_path', extnamespace::regnamespace::text, true) FROM pg_extension WHERE extname = 'qlog'; END $$;
          SELECT metric, labels->>'database' AS datname, labels->>'queue' AS queue,
                 coalesce(labels->>'consumer_group', '') AS consumer_group, coalesce(labels->>'le', '') AS le, value
          FROM qlog_metrics WHERE labels->>'queue' IS NOT NULL
