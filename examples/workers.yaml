# Three pods for a worker that has two slots. Apply examples/limits.yaml first.
apiVersion: batch/v1
kind: Job
metadata:
  name: compile
spec:
  completions: 3
  parallelism: 3
  template:
    metadata:
      labels:
        sluice.dev/worker: worker-1
      annotations:
        sluice.dev/slots: build
    spec:
      restartPolicy: Never
      containers:
      - name: main
        image: busybox:1.37
        command: [sleep, "30"]
