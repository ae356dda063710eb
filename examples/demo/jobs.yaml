# Additional demo workloads, used with examples/job.yaml: builds that are limited per worker, and deployments that are
# serialized by a lock. The limits are defined in examples/limits.yaml.
#
# The pod label selects the worker whose slots the pod uses. The node selector schedules the pod on that worker.
apiVersion: batch/v1
kind: Job
metadata:
  name: build-1
spec:
  completions: 6
  parallelism: 6
  template:
    metadata:
      annotations: {sluice.dev/slots: "build"}
      labels: {sluice.dev/worker: worker-1}
    spec:
      nodeSelector: {kubernetes.io/hostname: worker-1}
      restartPolicy: Never
      containers:
      - name: build
        image: busybox:1.37
        command: [sleep, "5"]
---
apiVersion: batch/v1
kind: Job
metadata:
  name: build-2
spec:
  completions: 6
  parallelism: 6
  template:
    metadata:
      annotations: {sluice.dev/slots: "build"}
      labels: {sluice.dev/worker: worker-2}
    spec:
      nodeSelector: {kubernetes.io/hostname: worker-2}
      restartPolicy: Never
      containers:
      - name: build
        image: busybox:1.37
        command: [sleep, "5"]
---
# A larger worker, which runs four builds at a time.
apiVersion: batch/v1
kind: Job
metadata:
  name: build-3
spec:
  completions: 12
  parallelism: 12
  template:
    metadata:
      annotations: {sluice.dev/slots: "build"}
      labels: {sluice.dev/worker: worker-3}
    spec:
      nodeSelector: {kubernetes.io/hostname: worker-3}
      restartPolicy: Never
      containers:
      - name: build
        image: busybox:1.37
        command: [sleep, "5"]
---
apiVersion: batch/v1
kind: Job
metadata:
  name: deploy
spec:
  completions: 5
  parallelism: 5
  template:
    metadata:
      annotations: {sluice.dev/locks: "production"}
    spec:
      restartPolicy: Never
      containers:
      - name: deploy
        image: busybox:1.37
        command: [sleep, "5"]
