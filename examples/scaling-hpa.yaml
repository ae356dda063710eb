# Sets the slots of the limit `warehouse` from an external metric, which needs a metrics adapter. See docs/capacity.md.
#
# With `averageValue: "1"`, the metric is the number of slots. To lower the limit as load rises, invert the load, for example
# in PromQL: clamp(60 - 50 * database_load, 5, 50). By default, an autoscaler scales down after five minutes, ignores changes
# below 10%, and stops while `slots` is 0.
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: warehouse}
spec:
  scaleTargetRef: {apiVersion: sluice.dev/v1alpha1, kind: ConcurrencyLimit, name: warehouse}
  minReplicas: 5
  maxReplicas: 50
  metrics:
  - type: External
    external:
      metric: {name: warehouse_slots}
      target: {type: AverageValue, averageValue: "1"}
  behavior:
    scaleUp:
      policies: [{type: Pods, value: 50, periodSeconds: 15}]     # in one step
