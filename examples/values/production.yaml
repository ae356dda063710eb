# Chart values for production. See docs/production.md.
controller:
  # With two or more, the chart adds a PodDisruptionBudget.
  replicas: 2
  # No annotated pod starts without a controller, so workloads must not preempt it.
  priorityClassName: system-cluster-critical
  # The memory request equals the limit, so that a long queue cannot get the pod evicted.
  resources:
    requests: {cpu: 250m, memory: 256Mi}
    limits: {memory: 256Mi}
  topologySpreadConstraints:
  - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule, nodeTaintsPolicy: Honor}
  - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway}

# Without the Prometheus operator, remove this section.
metrics:
  serviceMonitor: true
  alerts: true
  dashboard: true
  # The labels by which your Prometheus selects monitors and rules.
  operatorLabels: {release: prometheus}
