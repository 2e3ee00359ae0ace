# Runs workers in Kubernetes, and scales them with KEDA. These manifests have never been run in Kubernetes or by KEDA.
# The tests run only the worker's command, its probe and the query.
#
# The Deployment runs the worker command of the Node.js package. The Secret has the PG* variables and SCALER_URL.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: worker
spec:
  replicas: 2
  selector:
    matchLabels: {app: worker}
  template:
    metadata:
      labels: {app: worker}
    spec:
      terminationGracePeriodSeconds: 40
      containers:
        - name: worker
          image: registry.example.com/shop-worker:1
          command: [node_modules/.bin/qlog-worker, worker.mjs, --health, "0.0.0.0:8080"]
          envFrom:
            - secretRef: {name: shop-database}
          livenessProbe:
            httpGet: {port: 8080}
            initialDelaySeconds: 30
            failureThreshold: 30  # allows five minutes of computing
---
# The query estimates how many jobs of the queue "mail" could run now. Set targetQueryValue to a worker's concurrency.
# Until a worker pops, the estimate also includes expired jobs, and all jobs of an ordered partition.
#
# SCALER_URL must connect to the primary, as a member of pg_monitor. Otherwise the query returns a wrong number, without an error.
# Scaling down to zero is safe for delayed messages, retries, sleeping jobs and the server's schedules.
# A runner's schedules need minReplicaCount: 1.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: worker
spec:
  scaleTargetRef: {name: worker}
  minReplicaCount: 0
  maxReplicaCount: 10
  triggers:
    - type: postgresql
      metadata:
        connectionFromEnv: SCALER_URL
        targetQueryValue: "10"
        query: |
          SELECT coalesce(sum(least(
              greatest(leased + least(ready, nullif(effective_options->>'rate_limit', '0')::int),
                       CASE WHEN group_paused OR paused IN ('pop', 'both') THEN 0 ELSE least(blocked, 1) END),
              nullif(effective_options->>'concurrency_limit', '0')::int)), 0)
          FROM qlog.qlog_stat_consumer_groups JOIN qlog.qlog_queues USING (queue)
          WHERE queue = 'mail' AND consumer_group = ''
