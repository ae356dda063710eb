# 24 pods share the three slots of the limit `matlab` (examples/limits.yaml). All 24 are created immediately. A waiting pod
# is SchedulingGated: it has no node, pulls no image and runs no container. Each pod runs for 30 seconds, so the Job takes
# four minutes.
#
#   kubectl apply -f examples/job.yaml
#   kubectl get pods -l job-name=simulate
#   kubectl get climit matlab
apiVersion: batch/v1
kind: Job
metadata:
  name: simulate
spec:
  completions: 24
  parallelism: 24
  template:
    metadata:
      annotations:
        # One slot per pod. "matlab=2, licences/ansys" would request two slots of matlab and one slot of the limit ansys
        # in the namespace licences.
        sluice.dev/slots: matlab
    spec:
      restartPolicy: Never
      containers:
      - name: simulate
        image: busybox:1.37
        command: [sleep, "30"]
