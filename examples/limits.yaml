# Example limits and a lock to get started. examples/job.yaml creates pods that wait for slots.
#
#   kubectl apply -f examples/limits.yaml
#   kubectl get climit,locks.sluice.dev
#
# Three licences. Change the number with `kubectl scale climit/matlab --replicas=8`. Lowering it never evicts running pods.
apiVersion: sluice.dev/v1alpha1
kind: ConcurrencyLimit
metadata:
  name: matlab
spec:
  slots: 3
---
# Two slots per worker. The pod label sluice.dev/worker names the worker. Sluice creates the limit for worker-1 (the
# object build--worker-1) when a pod first needs it, and deletes it after it has been idle for ten minutes.
apiVersion: sluice.dev/v1alpha1
kind: ConcurrencyLimit
metadata:
  name: build
spec:
  slots: 2
  perWorker:
    podLabel: sluice.dev/worker
    # This worker has four slots.
    overrides:
      worker-3: 4
---
# A lock. One pod at a time holds "production"; many pods can share "production:shared".
apiVersion: sluice.dev/v1alpha1
kind: Lock
metadata:
  name: production
spec: {}
