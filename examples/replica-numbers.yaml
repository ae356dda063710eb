# Gives each replica of a Deployment a unique number. A replacement pod may get a different one. See docs/workers.md.
apiVersion: sluice.dev/v1alpha1
kind: ConcurrencyLimit
metadata: {name: node-id}
spec:
  # The fourth name is for a rolling update's extra pod. Without it, set `maxUnavailable: 1`.
  slots: 4
  slotNames: ["0..3"]
  releasePolicy: Confirmed
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: ids}
spec:
  replicas: 3
  selector: {matchLabels: {app: ids}}
  template:
    metadata:
      labels: {app: ids}
      annotations: {sluice.dev/slots: "node-id"}
    spec:
      containers:
      - name: ids
        image: busybox:1.37
        command: [sh, -c, 'echo "replica $NODE_ID"; exec httpd -f']
        env:
        - name: NODE_ID
          valueFrom: {fieldRef: {fieldPath: "metadata.annotations['sluice.dev/slot-names.node-id']"}}
