# GKE allows the priority class of examples/values/production.yaml only with this quota. Without it, the controller's new pods
# are denied, and Helm times out.
apiVersion: v1
kind: ResourceQuota
metadata: {name: sluice-critical-pods, namespace: sluice-system}
spec:
  hard: {pods: "10"}
  scopeSelector:
    matchExpressions:
    - {scopeName: PriorityClass, operator: In, values: [system-cluster-critical]}
