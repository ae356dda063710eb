# Gives the limit `warehouse` 50 slots overnight, and 5 otherwise. See docs/capacity.md.
apiVersion: v1
kind: ServiceAccount
metadata: {name: warehouse-scaler}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: warehouse-scaler}
rules:
- apiGroups: [sluice.dev]
  resources: [concurrencylimits]
  resourceNames: [warehouse]
  verbs: [get]
- apiGroups: [sluice.dev]
  resources: [concurrencylimits/scale]
  resourceNames: [warehouse]
  verbs: [get, update, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: warehouse-scaler}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: warehouse-scaler}
subjects:
- {kind: ServiceAccount, name: warehouse-scaler}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: warehouse-morning}
spec:
  schedule: 0 6 * * *
  timeZone: Europe/Zurich
  jobTemplate:
    spec:
      template:
        spec:
          serviceAccountName: warehouse-scaler
          restartPolicy: OnFailure
          containers:
          - name: kubectl
            image: example.com/kubectl:1.36    # any image with kubectl
            command: [kubectl, scale, climit/warehouse, --replicas=5]
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: warehouse-evening}
spec:
  schedule: 0 20 * * *
  timeZone: Europe/Zurich
  jobTemplate:
    spec:
      template:
        spec:
          serviceAccountName: warehouse-scaler
          restartPolicy: OnFailure
          containers:
          - name: kubectl
            image: example.com/kubectl:1.36    # any image with kubectl
            command: [kubectl, scale, climit/warehouse, --replicas=50]
