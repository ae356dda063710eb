# Chart values with two pod rules. See docs/pod-rules.md.
#
#   kubectl create namespace shared
#   sluice create shared/movers --slots 4 --allow-namespaces All
#   sluice create shared/batch --slots 20 --sharing Fair --allow-namespaces example.com/tenant=true
#   helm upgrade sluice charts/sluice -n sluice-system --reset-then-reuse-values -f examples/values/pod-rules.yaml
admission:
  podRules:
  # The pods of an operator that accepts no pod annotations.
  - name: volsync
    namespaceSelector: {}
    podSelector:
      matchLabels: {app.kubernetes.io/created-by: volsync}
      matchExpressions:   # these listen for connections, and would hold their slots indefinitely
      - {key: app.kubernetes.io/component, operator: NotIn, values: [rsync-mover, rsync-tls-mover, syncthing-mover]}
    slots: [shared/movers]
    nodeNamePolicy: Skip
  # Every pod of a tenant. Tenants cannot opt out.
  - name: tenants
    namespaceSelector: {matchLabels: {example.com/tenant: "true"}}
    podSelector: {}
    slots: [shared/batch]
