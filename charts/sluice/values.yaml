# Default values for the Sluice chart. Every value is listed here; values.schema.json rejects unknown ones. null clears
# a list, a map or an optional value, and is rejected for a required value. Tags, labels, annotations, namespaces,
# arguments and environment variables can be integers. Quote other numbers: YAML parses 1.0 as 1, and 010 as 8.
#
# release/values-page generates docs/values.md from the descriptions below, which are Markdown.

# -- Used by a parent chart that declares this dependency with `condition: sluice.enabled`.
enabled: true

# -- Overrides the chart name in object names.
nameOverride: ""
# -- Overrides `<release>-sluice` (or `<release>`, if that contains `sluice`) in object names.
fullnameOverride: ""
# -- Labels to add to all objects and pods of the release. Objects keep the labels that the chart sets, such as
# `app.kubernetes.io/part-of`. Changing a selector label (`app.kubernetes.io/name`, `instance`, `component`) is
# rejected.
commonLabels: {}

global:
  # -- Image registry for all charts in the release. Overrides `image.registry`.
  imageRegistry: ""
  # -- Image pull secrets, in addition to `imagePullSecrets`.
  imagePullSecrets: []

image:
  # -- Image registry with an optional path, such as `registry.example.com/team`. Required.
  registry: ""
  # -- Image name within the registry. A full name such as `registry.example.com/team/sluice` also works.
  repository: sluice
  # -- Image tag with an optional digest, such as `0.1.0@sha256:...`. Defaults to the chart's `appVersion`.
  tag: ""
  # -- Image digest, such as `sha256:...`. Takes precedence over the tag.
  digest: ""
  # -- Image pull policy: `Always`, `IfNotPresent` or `Never`.
  pullPolicy: IfNotPresent
# -- Image pull secrets, such as `[{name: registry}]`.
imagePullSecrets: []

crds:
  # -- Install the CustomResourceDefinitions and upgrade them with the chart.
  install: true
  # -- Keep the CustomResourceDefinitions, and therefore all limits, locks and claims, on uninstall and when Argo CD prunes.
  # The ClusterRole `<fullname>-claimer` stays with them, so that running commands can renew their claims.
  keep: true

# -- Controller log level: `off`, `error`, `warn`, `info`, `debug` or `trace`, or per-module levels such as
# `info,sluice=debug`.
logLevel: info
# -- Additional controller arguments (see `sluice controller --help`). They override those that the chart sets.
extraArgs: []
# -- Additional environment variables for the controller and the uninstall hook, such as
# `[{name: RUST_BACKTRACE, value: "1"}]`.
extraEnv: []
# -- Security context of the controller and uninstall hook pods. The image runs as user 65532. No user is set here,
# because OpenShift assigns one.
podSecurityContext:
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}

controller:
  # -- Number of replicas. One is the leader; the others take over when it fails. With a single replica, no slots are
  # granted while its pod is rescheduled. Running pods are never affected.
  replicas: 2
  # -- Namespaces to serve. Empty means all. With a list, the chart creates Roles instead of a ClusterRole, the
  # admission policies apply only to these namespaces, and limits cannot be shared by namespace label
  # (`allowedNamespaces.from: Selector`). In other namespaces, annotated pods start immediately, and `sluice run` and
  # other clients wait until they time out.
  namespaces: []
  # -- Maximum priority that a pod can set with the `sluice.dev/priority` annotation. If null, the annotation can only
  # lower the priority of the pod's PriorityClass.
  maxPriority: null
  # -- Seconds to retain a denied, timed-out or revoked claim before deleting it.
  endedClaimsSeconds: 300
  # -- Seconds to retain a released claim before deleting it. 0 deletes it immediately, which saves one write per claim.
  releasedClaimsSeconds: 0
  # -- Allow clients to retain an idle slot for their next acquisition. They release it when another request is waiting.
  # If false, every acquisition writes to the API server.
  reuseClaims: true
  # -- Maximum number of waiting pods and claims per namespace that the controller tracks in memory. A request for
  # several limits counts once per limit. Further requests get a `TooManyRequests` event and wait until others leave the
  # queue. The total across namespaces depends on the memory limit in `controller.resources`; see "Sizing" in
  # `docs/production.md`.
  maxRequestsPerNamespace: 25000
  # -- Port of the liveness and readiness probes.
  healthPort: 8080
  # -- Topology spread constraints for the replicas. A constraint without a `labelSelector` applies to the controller's
  # pods. Unless it sets `matchLabelKeys`, it counts only pods of the same revision, so that a rollout separates
  # replicas that share a node.
  topologySpreadConstraints:
  - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway}

  # -- Run the controller and the uninstall hook in the host network. Needed if API servers cannot reach pod IPs to call
  # the webhook (EKS with an overlay network). `webhook.port`, `metrics.port` and `controller.healthPort` must be free
  # on the nodes, and each replica needs a separate node.
  hostNetwork: false
  # -- Resource requests and limits of the controller and the uninstall hook. The memory limit bounds the queue (see
  # `controller.maxRequestsPerNamespace`). Memory without a unit is in bytes.
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 256Mi}
  # -- PriorityClass of the controller and the uninstall hook, for example `system-cluster-critical`.
  priorityClassName: ""
  # -- Labels that a node must have to run the controller and the uninstall hook.
  nodeSelector:
    kubernetes.io/os: linux
  # -- Tolerations of the controller and the uninstall hook, such as `[{key: CriticalAddonsOnly, operator: Exists}]`.
  tolerations: []
  # -- Affinity rules of the controller and, except for `podAntiAffinity`, the uninstall hook.
  affinity: {}
  # -- Annotations to add to the pods of the controller and the uninstall hook.
  podAnnotations: {}
  # -- Labels to add to the pods of the controller and the uninstall hook.
  podLabels: {}

serviceAccount:
  # -- Create the controller's ServiceAccount. The admission policies identify the controller by its name.
  create: true
  # -- Name of the ServiceAccount. Defaults to the release's full name.
  name: ""
  # -- Annotations to add to the ServiceAccount.
  annotations: {}

rbac:
  # -- Create the controller's roles and bindings.
  create: true
  # -- Aggregate permissions into the built-in roles: `view` and `edit` can read limits, locks and claims, and `admin`
  # can change limits and locks, create claims, and bind the ClusterRole `<fullname>-claimer` to an application's
  # ServiceAccount.
  aggregate: true
  # -- Allow the controller to read cluster-scoped objects: nodes (limits with `releasePolicy: Confirmed` release slots
  # when a node is gone), PriorityClasses (without them, whole Jobs have priority 0) and this chart's admission policies
  # (the `Unguarded` condition). Installing the chart requires permission to create ClusterRoles even if this is false.
  # If false, you must also set `metrics.secure`.
  clusterScopedReads: true
  # -- RoleBinding subjects that can read the leader election Lease. With this permission, `sluice why`, `sluice limits`
  # and the other commands report immediately when no leader is elected; without it, they may wrongly display a limit as
  # full. The Lease contains the name of the leader pod and its last renewal time, and nothing about workloads. `auto`
  # selects the `system:authenticated` group, except on GKE, where it selects no one, because that group includes every
  # Google account there. You can also list subjects, such as `[{kind: Group, name: developers}]`, or use `[]` for none.
  leaseReaders: auto
  # -- Allow the controller to `use` all OpenShift security context constraints. OpenShift revalidates a pod when its
  # gate is removed, and accepts it if the pod's ServiceAccount can use the required constraint, so most clusters do not
  # need this. Without it, pods that were admitted only through their creator's permissions (an administrator's pods
  # without a dedicated ServiceAccount) keep waiting with a `RevealRefused` event.
  openshift: false

admission:
  # -- How the scheduling gate and label are added to annotated pods, and `spec.user` to claims.
  # `auto`: mutating admission policies if the cluster supports them (Kubernetes 1.36 and later), otherwise the webhook.
  # `enabled`: mutating admission policies, without querying the cluster; use this with `helm template`.
  # `v1beta1`: mutating admission policies, in the API version that 1.34 and 1.35 can serve.
  # `webhook`: a webhook in the controller, which API servers call only for these pods and claims.
  # `disabled`: nothing is added; put the gate and label in your manifests.
  policy: auto
  # -- Install the ValidatingAdmissionPolicies. They deny malformed annotations, and changes that are reserved for the
  # controller or a claim's owner. Without them, a user who can edit annotations can exceed a limit, and the leader lists
  # the metadata of all pods as often as every five seconds.
  guards: true
  # -- Namespaces whose pods are never gated. A request there is denied, unless the pod or its template has the label
  # `sluice.dev/managed: "true"`: such a pod starts immediately, and counts as a holder of the slots it requests.
  excludedNamespaces: [kube-system]
  # -- Rules that add a request to new pods, for pods that you cannot annotate and for limits that tenants must not
  # avoid. At most 16. Each has a `name`, a `namespaceSelector` and a `podSelector` (one of them can be `{}`), and the
  # `slots`, `locks` or `rateLimits` to request. A matching pod with `spec.nodeName` is denied, unless the rule has
  # `nodeNamePolicy: Skip`. Example:
  # `[{name: backups, namespaceSelector: {}, podSelector: {matchLabels: {app: backup}}, slots: [shared/backups]}]`
  podRules: []

webhook:
  # -- Port on which the controller serves the admission webhook, if it is used (`admission.policy`). Private GKE
  # clusters allow 10250 by default. The kubelet uses that port on EKS Fargate and with `controller.hostNetwork`: choose
  # another there.
  port: 10250

metrics:
  # -- Port on which the controller serves metrics.
  port: 9090
  # -- Serve metrics over TLS, and only to tokens with the ClusterRole `<fullname>-metrics-reader` or its permission. The
  # controller can then create TokenReviews and SubjectAccessReviews. If false, every pod can read the names of all
  # namespaces' limits and locks. null means true, but is rejected with `rbac.clusterScopedReads: false`.
  secure: null
  # -- Create a Service for the metrics: port 9090, path `/metrics`.
  service: true
  # -- Create a ServiceMonitor for that Service, and a Secret with its token. Needs the Prometheus operator.
  serviceMonitor: false
  # -- The ServiceMonitor's `metricRelabelings`, for example to drop series:
  # `[{action: drop, sourceLabels: [__name__], regex: sluice_slots_kept}]`.
  metricRelabelings: []
  # -- Create a PrometheusRule with alerts. Needs the Prometheus operator.
  alerts: false
  # -- URL of your copy of `docs/runbook.md`, which the alerts link to.
  runbookUrl: ""
  # -- Create a ConfigMap with a dashboard, which Grafana's sidecar finds by the label `grafana_dashboard`.
  dashboard: false
  # -- Labels that your Prometheus uses to select the ServiceMonitor and the PrometheusRule, such as
  # `{release: prometheus}`.
  operatorLabels: {}

networkPolicy:
  # -- Create a NetworkPolicy that allows what the controller needs, for clusters that deny traffic by default.
  enabled: false
  # -- Ports that the API server's pods or hosts listen on.
  apiServerPorts: [443, 6443]

flowSchema:
  # -- Use a separate FlowSchema for the controller's reads, status writes and pod patches, so that other clients of the
  # API server cannot delay them. Events are not included. Its Lease uses the level `leader-election`. `true`, `false`,
  # or `auto`, which omits them on GKE, because its admission webhook may reject them.
  enabled: auto
  # -- PriorityLevelConfiguration of those requests.
  priorityLevel: workload-high
  # -- Precedence of both FlowSchemas. The lowest matching one applies: Kubernetes' system schemas have up to 900, and
  # `service-accounts` has 9000.
  matchingPrecedence: 1000

cleanup:
  # -- On `helm uninstall`, stop gating new pods, and remove Sluice's gates and finalizers. Argo CD omits this hook.
  # Pass `--no-hooks` to `helm template` and `helm diff`, because applying the hook switches Sluice
  # off. With false, waiting pods keep waiting until you run `sluice ungate-all` or install Sluice again.
  ungateOnUninstall: true
  # -- Maximum number of waiting pods that an uninstall can start without slots. If more are waiting, `helm uninstall`
  # fails without changing anything. Run `sluice ungate-all` to start them, or add `--no-hooks` to leave them waiting. To
  # keep using Sluice, run `helm rollback`: Helm cannot upgrade a release whose uninstall has failed.
  maxWaitingPods: 0
  # -- Timeout of the uninstall hook in seconds. Helm has a separate `--timeout`, which defaults to 300 seconds.
  deadlineSeconds: 270
