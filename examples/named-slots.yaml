# Twelve test runs share three staging environments. Each pod learns which environment it got, and mounts only that
# environment's URL. It mounts a file, because a mounted directory becomes empty when any of the Secrets is updated.
# The column SLOT of `sluice holders` has the names. See docs/workers.md.
#
#   kubectl apply -f examples/named-slots.yaml
#   sluice holders staging
#   kubectl logs -l job-name=e2e --prefix --tail=-1
apiVersion: sluice.dev/v1alpha1
kind: ConcurrencyLimit
metadata:
  name: staging
spec:
  # Only the first `slots` names are granted, and the default is 1.
  slots: 3
  slotNames: [amber, birch, cedar]
  # Never pass an environment on while its previous holder may still be running.
  releasePolicy: Confirmed
---
apiVersion: v1
kind: Secret
metadata: {name: staging-amber}
stringData: {url: "https://amber.example.com"}
---
apiVersion: v1
kind: Secret
metadata: {name: staging-birch}
stringData: {url: "https://birch.example.com"}
---
apiVersion: v1
kind: Secret
metadata: {name: staging-cedar}
stringData: {url: "https://cedar.example.com"}
---
apiVersion: batch/v1
kind: Job
metadata: {name: e2e}
spec:
  completions: 12
  parallelism: 12
  template:
    metadata:
      annotations: {sluice.dev/slots: "staging"}
    spec:
      restartPolicy: Never
      containers:
      - name: e2e
        image: busybox:1.37
        command: [sh, -c, 'echo "testing $ENVIRONMENT at $(cat /staging/url)"; sleep 5']
        env:
        - name: ENVIRONMENT
          valueFrom: {fieldRef: {fieldPath: "metadata.annotations['sluice.dev/slot-names.staging']"}}
        volumeMounts: [{name: staging, mountPath: /staging/url, subPathExpr: $(ENVIRONMENT)/url}]
      volumes:
      - name: staging
        projected:
          sources:
          - secret: {name: staging-amber, items: [{key: url, path: amber/url}]}
          - secret: {name: staging-birch, items: [{key: url, path: birch/url}]}
          - secret: {name: staging-cedar, items: [{key: url, path: cedar/url}]}
