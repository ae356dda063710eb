# Values of the chart. Every value is listed here with its default; values.schema.json refuses others.
# null clears a list, a map or an optional value, and is rejected for a value that the chart needs. Tags, labels, annotations,
# namespaces, arguments and variables may be whole numbers. Quote other numbers: YAML reads 1.0 as 1, and 010 as 8.

# -- For a parent chart that lists this one with `condition: sluice.enabled`.
enabled: true

# -- Replaces the chart's name in the names of objects.
nameOverride: ""
# -- Replaces "<release>-sluice" (or "<release>", if that contains "sluice") in the names of objects.
fullnameOverride: ""
# -- Labels for all objects and pods of the release, for clusters that require some. Objects keep the labels that the chart sets,
# such as app.kubernetes.io/part-of. Changing a selector label (app.kubernetes.io/name, instance, component) is rejected.
commonLabels: {}

global:
  # -- Registry for the images of all charts of a release. It replaces image.registry.
  imageRegistry: ""
  # -- Secrets to pull images with, in addition to imagePullSecrets.
  imagePullSecrets: []

image:
  # -- Required: the registry, with a path if there is one, as in registry.example.com/team.
  registry: ""
  # -- Name of the image in the registry. (The whole name, as in registry.example.com/team/sluice, works too and is
  # deprecated.)
  repository: sluice
  # -- Tag, optionally with a digest, as in 0.1.0@sha256:.... The default is the chart's appVersion.
  tag: ""
  # -- Digest, as in sha256:.... It is used in place of the tag.
  digest: ""
  pullPolicy: IfNotPresent
# -- Secrets to pull the image with, as in [{name: registry}].
imagePullSecrets: []

crds:
  # -- Install the CustomResourceDefinitions and upgrade them with the chart.
  install: true
  # -- Keep them on uninstall, and with them every limit, lock and claim.
  keep: true

# -- What the controller logs: off, error, warn, info, debug or trace, or levels by module as in "info,sluice=debug".
logLevel: info
# -- More arguments for the controller (`sluice controller --help` lists them). They replace those that the chart sets.
extraArgs: []
# -- More environment variables for the controller and the uninstall hook, as in [{name: RUST_BACKTRACE, value: "1"}].
extraEnv: []
# -- Security context of the controller's pod and of the uninstall hook's. The image runs as user 65532. No user is
# set here, because OpenShift assigns one.
podSecurityContext:
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}

controller:
  # -- Number of replicas. One is the leader; the others take over when it fails. With a single replica, no slots are
  # granted while its pod is rescheduled. Running pods are never affected.
  replicas: 2
  # -- Namespaces to serve. Empty means all. With a list, the chart creates Roles in place of a ClusterRole, the
  # admission policies apply to these namespaces only, and limits cannot be shared by namespace labels
  # (`allowedNamespaces.from: Selector`). In other namespaces pods with annotations start at once, and `sluice run` and
  # other programs wait until their timeout.
  namespaces: []
  # -- Highest priority that a pod may set with the annotation sluice.dev/priority. null: the annotation can only
  # lower the priority of the pod's PriorityClass.
  maxPriority: null
  # -- Seconds until a claim is deleted that was denied, timed out or was revoked.
  endedClaimsSeconds: 300
  # -- Seconds until a claim is deleted that its holder released. 0 deletes it at once, which saves one write per
  # claim.
  releasedClaimsSeconds: 0
  # -- Whether programs may keep a slot for their next acquisition. They give it back when another request waits. With
  # false, each acquisition writes to the API server.
  reuseClaims: true
  # -- Waiting pods and claims of one namespace that the controller keeps in memory. One that names several limits counts
  # as several. Further ones wait until others have gone, with the event TooManyRequests. Of all namespaces together, it
  # keeps as many as the memory limit below allows: about 80,000 with 256 Mi.
  maxRequestsPerNamespace: 25000
  # -- Port of the liveness and readiness probes.
  healthPort: 8080
  # -- How replicas are spread. A constraint without a labelSelector applies to the controller's pods. Unless it sets
  # matchLabelKeys, it counts the pods of one revision only, so that a rollout separates replicas that share a node.
  topologySpreadConstraints:
  - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway}

  # The remaining values of this section also apply to the uninstall hook's pod, except affinity.podAntiAffinity.

  # -- Use the node's network, where API servers cannot reach pod addresses to call the webhook (EKS with an overlay network).
  # webhook.port, metrics.port and controller.healthPort must be free on the nodes, and each replica needs a separate node.
  hostNetwork: false
  # -- Requests and limits. 256 Mi is enough for 10,000 waiting pods. Memory without a unit is in bytes.
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 256Mi}
  # -- PriorityClass of the controller's pods, for example system-cluster-critical.
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []
  affinity: {}
  podAnnotations: {}
  podLabels: {}

serviceAccount:
  # -- Create the controller's ServiceAccount. The admission policies identify the controller by its name.
  create: true
  # -- Its name. The default is the release's full name.
  name: ""
  annotations: {}

rbac:
  # -- Create the controller's roles and bindings.
  create: true
  # -- Add rights to the built-in roles: `view` and `edit` can read limits, locks and claims, and `admin` can
  # change limits and locks. To let a program take slots, bind the ClusterRole "<fullname>-claimer" to its
  # ServiceAccount.
  aggregate: true
  # -- Let the controller read cluster-scoped objects: nodes (limits with `releasePolicy: Confirmed` release slots
  # when a node is gone) and the admission policies of this chart (condition `Unguarded`). A Role cannot grant
  # this; turn it off if you may not create ClusterRoles.
  clusterScopedReads: true
  # -- Who may read the Lease of the controllers, as subjects of a RoleBinding. With it `sluice why`, `sluice limits` and
  # the other commands say at once when no controller leads; without it they may show a limit as full that is not. The
  # Lease tells the name of the leading pod and when it was last renewed, and nothing about workloads. auto is the group
  # system:authenticated, except on GKE, where it is no one: there the group includes every Google account. List your own
  # subjects instead, as in [{kind: Group, name: developers}], or use [] for none.
  leaseReaders: auto
  # -- For OpenShift: let the controller `use` all security context constraints. OpenShift checks a pod again when its
  # gate is removed. It accepts it if the pod's ServiceAccount may use the constraint that the pod needs, so most
  # clusters do not need this value. Without it, pods that only their creator's rights admitted (an administrator's pods
  # without a ServiceAccount of their own) keep waiting, with the event RevealRefused.
  openshift: false

admission:
  # -- How annotated pods get their scheduling gate and label, and claims the name of their user:
  # auto: by mutating admission policies if the cluster serves them (Kubernetes 1.36 and later), otherwise by the webhook
  # enabled: by the policies, without asking the cluster, as `helm template` needs it
  # v1beta1: by the policies, in the version that 1.34 and 1.35 can serve
  # webhook: by a webhook in the controller, which API servers call only for such pods and claims
  # disabled: not at all. Write gate and label into the manifests
  policy: auto
  # -- Install the ValidatingAdmissionPolicies. They reject malformed annotations, and changes to what only the
  # controller or the user of a claim may change. Without them, a user who edits annotations can exceed a limit.
  guards: true
  # -- Namespaces that the admission policies ignore. Pods there are not gated: they start at once, and count as
  # holders of what they ask for. The controller finds them within ten minutes, or at once if their template has the label
  # sluice.dev/managed: "true". Until then others may get their slots.
  excludedNamespaces: [kube-system]

webhook:
  # -- Port on which the controller serves the admission webhook, if it is used (admission.policy). Private GKE clusters allow
  # 10250 by default. The kubelet uses that port on EKS Fargate and with controller.hostNetwork: choose another there.
  port: 10250

metrics:
  # -- Port on which the controller serves metrics.
  port: 9090
  # -- Create a Service for the metrics: port 9090, path /metrics.
  service: true
  # -- Create a ServiceMonitor for that Service. Needs the Prometheus operator.
  serviceMonitor: false
  # -- Create a PrometheusRule with alerts. Needs the Prometheus operator.
  alerts: false
  # -- Address of your own copy of docs/runbook.md, to which the alerts link.
  runbookUrl: ""
  # -- Create a ConfigMap with a dashboard, which Grafana's sidecar finds by the label grafana_dashboard.
  dashboard: false
  # -- Labels of the ServiceMonitor and the PrometheusRule, by which your Prometheus selects them, as in
  # {release: prometheus}.
  operatorLabels: {}

networkPolicy:
  # -- Create a NetworkPolicy that allows what the controller needs, for clusters that deny traffic by default.
  enabled: false
  # -- Ports of the API server, as its pods or hosts listen on them.
  apiServerPorts: [443, 6443]

flowSchema:
  # -- Use a separate FlowSchema for the controller's reads, status writes and pod patches, so that other clients
  # of the API server cannot delay them. Events are not included.
  enabled: true
  priorityLevel: workload-high
  matchingPrecedence: 1000

cleanup:
  # -- On `helm uninstall`, stop gating new pods, let all waiting pods start, and remove Sluice's finalizers and Lease.
  # With false, waiting pods keep waiting until you run `sluice ungate-all` or install Sluice again.
  ungateOnUninstall: true
  # -- Most pods that an uninstall may start at once. If more are waiting, `helm uninstall` fails and changes
  # nothing. To start them all, run `sluice ungate-all` and then `helm uninstall` again. To go on using Sluice, run
  # `helm rollback` first: Helm upgrades no release whose uninstall has failed.
  maxWaitingPods: 50
  # -- Seconds after which the uninstall gives up. Helm itself gives up after its --timeout, 300 seconds by default.
  deadlineSeconds: 270
