# Pod rules, and how admission treats new pods under them. tests/it/policies/pod_rules runs every case against the mutating policy and
# against the webhook. `tests/testenv/older 1.33` runs the webhook on that version.
#
# The namespaces `tenant`, `shared`, `kube-system` and `sluice-system` have the tenant label, and `plain` does not.
#
#   case         what it shows
#   namespace    defaults to tenant
#   node         true: a kubelet creates the pod, instead of a user without the `bypass` verb
#   kind         Job: the object is a Job with this metadata
#   labels, annotations, spec, owner   parts of the pod; annotation keys omit `sluice.dev/`
#   later        a JSON patch that another webhook applies after Sluice
#   stored       all `sluice.dev` annotations of the admitted pod. With a request, it must be gated and have no node. Without
#                one, it must be unchanged
#   denied       a part of the denial

rules:
- name: movers
  namespaceSelector: {}
  podSelector: {matchLabels: {created-by: volsync}}
  slots: [shared/movers]
  nodeNamePolicy: Skip
- name: tenants
  namespaceSelector:
    matchLabels: {example.com/tenant: true}
    matchExpressions: [{key: kubernetes.io/metadata.name, operator: NotIn, values: [default]}]
  podSelector: {}
  slots: [shared/batch]
- name: etl
  namespaceSelector:
    matchExpressions:
    - {key: kubernetes.io/metadata.name, operator: In, values: [plain, shared]}
    - {key: example.com/frozen, operator: DoesNotExist}
  podSelector:
    matchExpressions:
    - {key: tier, operator: In, values: [etl, 7]}
    - {key: team, operator: Exists}
    - {key: stage, operator: NotIn, values: [dev]}
    - {key: manual, operator: DoesNotExist}
  slots: [batch]
  locks: ["schema:shared", deploy]
  rateLimits: [api]

cases:
# === selection ===
- {case: no rule matches, namespace: plain, labels: {app: shop}, stored: {}}
- {case: a request that no rule extends, namespace: plain, annotations: {slots: db}, stored: {slots: db}}
- {case: a pod label, namespace: plain, labels: {created-by: volsync}, stored: {slots: shared/movers, rules: movers=shared/movers}}
- {case: a namespace label, stored: &tenant {slots: shared/batch, rules: tenants=shared/batch}}
- {case: two rules, labels: {created-by: volsync},
   stored: {slots: "shared/movers, shared/batch", rules: "movers=shared/movers, tenants=shared/batch"}}
- {case: every operator and annotation, namespace: plain, labels: &etl {tier: etl, team: a},
   stored: &all {slots: batch, locks: "schema:shared, deploy", rate-limits: api,
                 rules: &pairs "etl=schema:shared, etl=deploy, etl=api, etl=batch"}}
- {case: a number as a label value, namespace: plain, labels: {tier: "7", team: a, stage: prod}, stored: *all}
- {case: In fails, namespace: plain, labels: {tier: web, team: a}, stored: {}}
- {case: Exists fails, namespace: plain, labels: {tier: etl}, stored: {}}
- {case: NotIn fails, namespace: plain, labels: {tier: etl, team: a, stage: dev}, stored: {}}
- {case: DoesNotExist fails, namespace: plain, labels: {tier: etl, team: a, manual: ""}, stored: {}}
- {case: the namespace name fails, labels: *etl, stored: *tenant}

# === entries are not repeated ===
- {case: another limit, annotations: {slots: db=2}, stored: {slots: "db=2, shared/batch", rules: tenants=shared/batch}}
- {case: a similar name, annotations: {slots: "batch,shared/batches"},
   stored: {slots: "batch,shared/batches, shared/batch", rules: tenants=shared/batch}}
- {case: more slots of the same limit, annotations: {slots: "db, shared/batch=3"},
   stored: {slots: "db, shared/batch=3", rules: tenants=shared/batch}}
- {case: the limit without its namespace, namespace: shared, annotations: {slots: climit/batch},
   stored: {slots: climit/batch, rules: tenants=shared/batch}}
- {case: two rules add the same limit, namespace: shared, labels: *etl,
   stored: {slots: shared/batch, locks: "schema:shared, deploy", rate-limits: api,
            rules: "tenants=shared/batch, etl=schema:shared, etl=deploy, etl=api, etl=batch"}}
- {case: a lock in another mode, namespace: plain, labels: *etl, annotations: {locks: "schema, lock/deploy:exclusive", rate-limits: plain/api=2},
   stored: {slots: batch, locks: "schema, lock/deploy:exclusive, schema:shared", rate-limits: plain/api=2, rules: *pairs}}
- {case: the limit as a rate, annotations: {rate-limits: shared/batch}, denied: also listed in sluice.dev/slots}
- {case: no slots of the limit, annotations: {slots: shared/batch=0}, denied: expected a whole number of slots}

# === tenants cannot opt out ===
- {case: a forged record, annotations: {rules: tenants=shared/batch}, stored: *tenant}
- {case: an owner reference, owner: {apiVersion: v1, kind: Node, name: node-1, uid: "1", controller: true}, stored: *tenant}
- {case: the name of the controller's account, spec: {serviceAccountName: sluice}, stored: *tenant}
- {case: a node name, spec: {nodeName: node-1}, denied: 'from the pod rules "tenants=shared/batch"'}
- {case: the mirror annotation, annotations: {kubernetes.io/config.mirror: x}, spec: {nodeName: node-1}, denied: spec.nodeName}
- {case: a node name beside a request, namespace: plain, annotations: {slots: db}, spec: {nodeName: node-1}, denied: or remove the annotations}

# === exemptions ===
- {case: a node name with Skip, namespace: plain, labels: {created-by: volsync}, spec: {nodeName: node-1}, stored: {}}
- {case: a mirror pod, node: true, annotations: {kubernetes.io/config.mirror: x}, spec: {nodeName: node-1}, stored: {}}
- {case: an excluded namespace, namespace: kube-system, stored: {}}
- {case: the controller, namespace: sluice-system, spec: {serviceAccountName: sluice}, stored: {}}
- {case: another pod in the controller's namespace, namespace: sluice-system, stored: *tenant}

# === copies ===
- {case: a copy, labels: {sluice.dev/managed: "true"}, spec: {nodeName: node-1},
   annotations: {slots: shared/batch, rules: tenants=shared/batch, granted: "{}", tokens: shared/batch=1}, stored: *tenant}
- {case: a copy with Skip, namespace: plain, labels: {created-by: volsync}, spec: {nodeName: node-1},
   annotations: {slots: db, granted: "{}"}, stored: {slots: "db, shared/movers", rules: movers=shared/movers}}

# === other webhooks ===
# No rule can match in `default` at first, so Sluice is not invoked again.
- {case: a later webhook overwrites the request, later: &annotate [{op: add, path: /metadata/annotations/sluice.dev~1slots, value: db}],
   stored: {slots: "db, shared/batch", rules: tenants=shared/batch}}
- {case: a later webhook changes a pod with a node, spec: {nodeName: node-1},
   later: [{op: add, path: /metadata/annotations/note, value: x}], denied: spec.nodeName}
- {case: a later webhook adds the request to a pod, namespace: default, later: *annotate, denied: &cause admission.podRules}
- {case: a later webhook adds the request to a Job, kind: Job, namespace: plain, later: *annotate, denied: *cause}
- {case: a later webhook adds the selected label, namespace: default,
   later: [{op: add, path: /metadata/labels/created-by, value: volsync}], stored: {}}
