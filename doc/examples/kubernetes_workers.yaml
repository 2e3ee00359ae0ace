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
# The query counts the jobs of the queue "mail" that run or could run now. Set targetQueryValue to a worker's concurrency.
# Short jobs that use up a rate limit leave it at 0 for most of the time, so give such a queue minReplicaCount: 1.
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
          SELECT coalesce(sum(runnable), 0) FROM qlog.qlog_stat_consumer_groups
          WHERE queue = 'mail' AND consumer_group = ''
