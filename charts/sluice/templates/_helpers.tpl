{{/* Names, labels and conditions shared by several templates. */}}

{{- define "sluice.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 40 | trimSuffix "-" -}}
{{- end -}}

{{/* Base name of the release's objects, short enough for every suffix below. A subchart's name is its alias, which may
contain characters that are invalid in object names. */}}
{{- define "sluice.fullname" -}}
{{- $name := include "sluice.name" . | lower | replace "_" "-" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 40 | trimSuffix "-" -}}
{{- else if contains $name .Release.Name -}}
{{- .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name $name | trunc 40 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "sluice.selectorLabels" -}}
app.kubernetes.io/name: {{ include "sluice.name" . | toYaml }}
app.kubernetes.io/instance: {{ toYaml .Release.Name }}
app.kubernetes.io/component: controller
{{- end -}}

{{/* The labels that the chart sets on every object. `sluice` and the runbook find objects by them. */}}
{{- define "sluice.ownLabels" -}}
app.kubernetes.io/name: {{ include "sluice.name" . | toYaml }}
app.kubernetes.io/instance: {{ toYaml .Release.Name }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/part-of: sluice
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end -}}

{{/* The labels of an object: the chart's labels, plus the commonLabels that do not conflict with them. */}}
{{- define "sluice.labels" -}}
{{- $own := include "sluice.ownLabels" . -}}
{{- $own }}
{{- range $key, $value := include "sluice.stringMap" (list .Values.commonLabels) | fromJson }}
{{- if not (or (hasKey (fromYaml $own) $key) (eq $key "app.kubernetes.io/component")) }}
{{ toYaml $key }}: {{ quote $value }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "sluice.serviceAccountName" -}}
{{- if .Values.serviceAccount.create -}}
{{- default (include "sluice.fullname" .) .Values.serviceAccount.name -}}
{{- else -}}
{{- required "serviceAccount.name is needed when serviceAccount.create is false: the admission policies use it to identify the controller" .Values.serviceAccount.name -}}
{{- end -}}
{{- end -}}

{{/* The ServiceAccount of the pre-delete hook. */}}
{{- define "sluice.cleanupName" -}}
{{- include "sluice.fullname" . -}}-cleanup
{{- end -}}

{{/* The ClusterRole for scrapers, and the ServiceMonitor's ServiceAccount and Secret. */}}
{{- define "sluice.metricsReader" -}}
{{- include "sluice.fullname" . -}}-metrics-reader
{{- end -}}

{{/* Non-empty if metrics require TLS and a token. An absent value means true, also after `helm upgrade --reuse-values`. */}}
{{- define "sluice.secureMetrics" -}}
{{- if ne (toJson .Values.metrics.secure) "false" }}true{{ end -}}
{{- end -}}

{{/* Non-empty if the CRDs remain after an uninstall. */}}
{{- define "sluice.keepsCrds" -}}
{{- if or .Values.crds.keep (not .Values.crds.install) }}true{{ end -}}
{{- end -}}

{{/* User names as the API server sees them. */}}
{{- define "sluice.controllerUser" -}}
system:serviceaccount:{{ .Release.Namespace }}:{{ include "sluice.serviceAccountName" . }}
{{- end -}}
{{- define "sluice.cleanupUser" -}}
system:serviceaccount:{{ .Release.Namespace }}:{{ include "sluice.cleanupName" . }}
{{- end -}}

{{/* CEL: the user may make changes that are otherwise reserved for the controller. The verb is checked cluster-wide,
because teams often have a wildcard role in their namespace, which must not affect other teams' limits. */}}
{{- define "sluice.bypasses" -}}
(request.userInfo.username == {{ include "sluice.cleanupUser" . | squote }}
        || authorizer.group('sluice.dev').resource('concurrencylimits').check('bypass').allowed())
{{- end -}}

{{/* The garbage collector and the namespace controller, as CEL strings. They must be exempt from every guard on an
object's lifecycle. Without --use-service-account-credentials they share one user. */}}
{{- define "sluice.collectors" -}}
'system:serviceaccount:kube-system:generic-garbage-collector',
'system:serviceaccount:kube-system:namespace-controller', 'system:kube-controller-manager'
{{- end -}}

{{/* The image reference. A registry is required: otherwise container runtimes would pull an unrelated image called
"sluice" from a public registry. */}}
{{- define "sluice.image" -}}
{{- $registry := default .Values.image.registry (.Values.global).imageRegistry -}}
{{- $name := .Values.image.repository -}}
{{- if not (include "sluice.namesRegistry" .) -}}
{{- $registry = required "image.registry is not set: specify the registry that hosts the Sluice image, for example --set image.registry=registry.example.com/team" $registry -}}
{{- $name = printf "%s/%s" (trimSuffix "/" $registry) $name -}}
{{- end -}}
{{- if .Values.image.digest -}}
{{ $name }}@{{ .Values.image.digest }}
{{- else -}}
{{ $name }}:{{ include "sluice.string" .Values.image.tag | default .Chart.AppVersion }}
{{- end -}}
{{- end -}}

{{/* Detects the form in which image.repository includes the registry, and image.registry is empty or the
same. (A different image.registry is a mirror that stores images under their full names.) */}}
{{- define "sluice.namesRegistry" -}}
{{- $host := .Values.image.repository | splitList "/" | first -}}
{{- $registry := default .Values.image.registry (.Values.global).imageRegistry | default "" | splitList "/" | first -}}
{{- if and (contains "/" .Values.image.repository) (regexMatch "[.:]|^localhost$" $host) (has $registry (list "" $host)) -}}
true
{{- end -}}
{{- end -}}

{{/* The imagePullSecrets field of a pod spec, merged from the chart's and the global values. A global entry is a name
or an object with a name. */}}
{{- define "sluice.imagePullSecrets" -}}
{{- $secrets := list -}}
{{- range concat (.Values.imagePullSecrets | default list) ((.Values.global).imagePullSecrets | default list) -}}
{{- $secrets = append $secrets (kindIs "string" . | ternary (dict "name" .) .) -}}
{{- end -}}
{{- with $secrets -}}
imagePullSecrets: {{- toYaml (uniq .) | nindent 0 }}
{{- end -}}
{{- end -}}

{{/* The mechanism that adds the gate and label to pods: "v1" or "v1beta1" (mutating policies of that version),
"webhook", or empty. Without a cluster to query (`helm template`), the target Kubernetes version decides. */}}
{{- define "sluice.mutates" -}}
{{- $chosen := .Values.admission.policy -}}
{{- $served := .Capabilities.APIVersions -}}
{{- $offline := not ($served.Has "v1/Pod") -}}
{{- if eq $chosen "enabled" -}}
v1
{{- else if eq $chosen "auto" -}}
{{- if or ($served.Has "admissionregistration.k8s.io/v1/MutatingAdmissionPolicy") (and $offline (semverCompare ">=1.36.0-0" .Capabilities.KubeVersion.Version)) -}}
v1
{{- else if $served.Has "admissionregistration.k8s.io/v1beta1/MutatingAdmissionPolicy" -}}
v1beta1
{{- else -}}
webhook
{{- end -}}
{{- else if ne $chosen "disabled" -}}
{{ $chosen }}
{{- end -}}
{{- end -}}

{{/* The bindings that the uninstall hook deletes, as a JSON list: those that add the gate, and those that require it.
The webhook has one configuration for pods and Jobs. */}}
{{- define "sluice.gatingBindings" -}}
{{- $names := list -}}
{{- if include "sluice.mutates" . -}}
{{- $gates := eq (include "sluice.mutates" .) "webhook" | ternary (list "gate") (list "gate" "job-gate") -}}
{{- range concat $gates (.Values.admission.guards | ternary (list "request" "job-request") list) -}}
{{- $names = append $names (printf "%s-%s" (include "sluice.fullname" $) .) -}}
{{- end -}}
{{- end -}}
{{- toJson $names -}}
{{- end -}}

{{/* Non-empty if Helm can query a cluster. Every cluster has this ClusterRole, and every installer may get it, because the chart
has ClusterRoles. */}}
{{- define "sluice.isConnected" -}}
{{- if lookup "rbac.authorization.k8s.io/v1" "ClusterRole" "" "system:discovery" }}true{{ end -}}
{{- end -}}

{{/* Non-empty on GKE. Some tools pass the version without its suffix, so GKE is also recognised by an API group. */}}
{{- define "sluice.isGke" -}}
{{- if or (contains "-gke" .Capabilities.KubeVersion.Version) (.Capabilities.APIVersions.Has "networking.gke.io/v1") }}true{{ end -}}
{{- end -}}

{{/* The subjects that may read the Lease, as a JSON list. GKE can reject bindings to system:authenticated, which there includes
every Google account. */}}
{{- define "sluice.leaseReaders" -}}
{{- if ne (toString .Values.rbac.leaseReaders) "auto" -}}
{{- .Values.rbac.leaseReaders | default list | toJson -}}
{{- else if include "sluice.isGke" . -}}
[]
{{- else -}}
[{"apiGroup": "rbac.authorization.k8s.io", "kind": "Group", "name": "system:authenticated"}]
{{- end -}}
{{- end -}}

{{/* The admission policies that prevent pods from running without slots and users from editing grant records. Empty if
the controller does not have permission to list policies. */}}
{{- define "sluice.policies" -}}
{{- if .Values.rbac.clusterScopedReads -}}
{{- $names := list "request" "template" "guard" "binding" "status" "claim" "claim-guard" "limit-cage" "claim-cage" "job-request" "job-guard" "job-cage" -}}
{{- if eq (include "sluice.mutates" .) "v1" -}}
{{- $names = concat (list "gate" "attempt" "claim-user" "job-gate" "job-attempt") $names -}}
{{- end -}}
{{- $fullname := include "sluice.fullname" . -}}
{{- range $index, $name := $names -}}
{{- if $index }},{{ end }}{{ $fullname }}-{{ $name -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The webhook's namespaceSelector: the served namespaces minus the excluded ones. It matches on the name label, which
the API server sets, and never on a label that tenants can write. */}}
{{- define "sluice.policyNamespaces" -}}
{{- $expressions := list -}}
{{- with include "sluice.strings" .Values.controller.namespaces | fromJsonArray -}}
{{- $expressions = append $expressions (dict "key" "kubernetes.io/metadata.name" "operator" "In" "values" .) -}}
{{- end -}}
{{- with include "sluice.strings" .Values.admission.excludedNamespaces | fromJsonArray -}}
{{- $expressions = append $expressions (dict "key" "kubernetes.io/metadata.name" "operator" "NotIn" "values" .) -}}
{{- end -}}
{{- if $expressions -}}
namespaceSelector:
  matchExpressions: {{- toYaml $expressions | nindent 2 }}
{{- else -}}
namespaceSelector: {}
{{- end -}}
{{- end -}}

{{/* CEL: the same namespace filter for policies. Policies have no namespaceSelector, because the API server parses
every policy's selectors on every write of any kind, but evaluates conditions only for the kinds that the policy
matches. */}}
{{- define "sluice.serves" -}}
{{- $conditions := list -}}
{{- with include "sluice.strings" .Values.controller.namespaces | fromJsonArray -}}
{{- $conditions = append $conditions (printf "request.namespace in ['%s']" (join "', '" .)) -}}
{{- end -}}
{{- with include "sluice.strings" .Values.admission.excludedNamespaces | fromJsonArray -}}
{{- $conditions = append $conditions (printf "!(request.namespace in ['%s'])" (join "', '" .)) -}}
{{- end -}}
{{- $conditions | join " && " | default "true" -}}
{{- end -}}

{{/* The API server's defaults for matchConstraints. That field is atomic, so without them every apply would report a
change. The same holds for the scope of each rule. */}}
{{- define "sluice.matchAll" -}}
matchPolicy: Equivalent
namespaceSelector: {}
objectSelector: {}
{{- end -}}

{{/* Selects objects that have the sluice.dev/managed label before or after the change. The selector is worth its cost
for policies that would otherwise evaluate every pod write. */}}
{{- define "sluice.labelled" -}}
matchPolicy: Equivalent
namespaceSelector: {}
objectSelector:
  matchExpressions:
  - {key: sluice.dev/managed, operator: Exists}
{{- end -}}

{{/* CEL: a map has a sluice.dev key, or a list has a sluice.dev entry. This form is the fastest to evaluate, which
matters because most objects have none. */}}
{{- define "sluice.hasOurs" -}}
(has({{ . }}) && {{ . }}.exists(k, k.startsWith('sluice.dev/')))
{{- end -}}

{{/* CEL: only the controller writes the pod annotation whose key is the given expression. */}}
{{- define "sluice.isControllerKey" -}}
({{ . }} in [{{ include "sluice.keys.controller" . }}] || {{ . }}.startsWith({{ include "sluice.keys.slotNamesPrefix" . }}))
{{- end -}}

{{- define "sluice.served" -}}
- name: served
  expression: "{{ include "sluice.serves" . }}"
{{- end -}}

{{/* Security context of the controller and hook containers. Meets the restricted Pod Security Standard. */}}
{{- define "sluice.containerSecurityContext" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end -}}

{{/* Validates logLevel the way src/cli/admin/controller/log.rs parses it: every entry must be valid, and at least one must
apply to the controller. This is not in the values schema, whose error for a typo would print these patterns. */}}
{{- define "sluice.logLevel" -}}
{{- $value := include "sluice.string" .Values.logLevel -}}
{{- $level := `(?i:off|error|warn|info|debug|trace|[0-5])` -}}
{{- $ours := `(sluice|kube|tower|hyper|rustls|mio)[a-z0-9_:]*` -}}
{{- $entry := printf `(%s|%s|[-:a-zA-Z0-9_]+=%s?|[-:a-zA-Z0-9_]*\[[^,]+)? *` $level $ours $level -}}
{{- $all := regexMatch (printf `^ *%s(, *%s)*$` $entry $entry) $value -}}
{{- $some := regexMatch (printf `(^|,) *(%s *(,|$)|%s|[-:a-zA-Z0-9_]*\[)` $level $ours) $value -}}
{{- if not (and $all $some) -}}
{{- fail (printf "logLevel: invalid value %q: expected off, error, warn, info, debug or trace, or per-module levels such as info,sluice=debug" $value) -}}
{{- end -}}
{{- $value -}}
{{- end -}}
