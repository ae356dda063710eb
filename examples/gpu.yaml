# Three pods share the two slots of one worker. train and render start, and evaluate waits for a slot and for the lock until you
# delete train. The worker's label selects a limit, not a node.
#
#   kubectl apply -f examples/gpu.yaml
#   sluice why evaluate
#   kubectl delete pod train
apiVersion: sluice.dev/v1alpha1
kind: ConcurrencyLimit
metadata: {name: gpu}
spec: {slots: 2, perWorker: {podLabel: sluice.dev/worker}}    # two slots for each worker
---
apiVersion: sluice.dev/v1alpha1
kind: Lock
metadata: {name: dataset}
---
apiVersion: v1
kind: Pod
metadata:
  name: train
  labels: {sluice.dev/worker: worker-1}
  annotations: {sluice.dev/slots: "gpu", sluice.dev/locks: "dataset"}    # "gpu=2" requests two slots
spec:
  restartPolicy: Never
  containers: [{name: train, image: "busybox:1.37", command: [sleep, "600"]}]
---
apiVersion: v1
kind: Pod
metadata:
  name: render
  labels: {sluice.dev/worker: worker-1}
  annotations: {sluice.dev/slots: "gpu"}
spec:
  restartPolicy: Never
  containers: [{name: render, image: "busybox:1.37", command: [sleep, "600"]}]
---
apiVersion: v1
kind: Pod
metadata:
  name: evaluate
  labels: {sluice.dev/worker: worker-1}
  annotations: {sluice.dev/slots: "gpu", sluice.dev/locks: "dataset"}
spec:
  restartPolicy: Never
  containers: [{name: evaluate, image: "busybox:1.37", command: [sleep, "600"]}]
