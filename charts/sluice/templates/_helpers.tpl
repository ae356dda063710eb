{{/* Names, labels and decisions that several templates share. */}}

{{- define "sluice.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 40 | trimSuffix "-" -}}
{{- end -}}

{{/* Name of the release's objects; short enough for every suffix below. The name of a subchart is its alias, which may contain
characters that object names cannot. */}}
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

{{/* The labels of an object: the chart's own, and those of commonLabels with other keys. */}}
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
{{- required "serviceAccount.name is needed when serviceAccount.create is false: the guards know the controller by it" .Values.serviceAccount.name -}}
{{- end -}}
{{- end -}}

{{/* The account of the pre-delete hook. */}}
{{- define "sluice.cleanupName" -}}
{{- include "sluice.fullname" . -}}-cleanup
{{- end -}}

{{/* User names as the API server sees them. */}}
{{- define "sluice.controllerUser" -}}
system:serviceaccount:{{ .Release.Namespace }}:{{ include "sluice.serviceAccountName" . }}
{{- end -}}
{{- define "sluice.cleanupUser" -}}
system:serviceaccount:{{ .Release.Namespace }}:{{ include "sluice.cleanupName" . }}
{{- end -}}

{{/* CEL: the policies let this user do what is otherwise the controller's. The verb is asked for in the whole cluster: a role
with all verbs in one namespace, as teams often have, must not reach the limits of others. */}}
{{- define "sluice.bypasses" -}}
(request.userInfo.username == {{ include "sluice.cleanupUser" . | squote }}
        || authorizer.group('sluice.dev').resource('concurrencylimits').check('bypass').allowed())
{{- end -}}

{{/* Who keeps the cluster tidy and must get past every guard of an object's life: as CEL strings. Without credentials of
their own (--use-service-account-credentials) these controllers share one user. */}}
{{- define "sluice.collectors" -}}
'system:serviceaccount:kube-system:generic-garbage-collector',
'system:serviceaccount:kube-system:namespace-controller', 'system:kube-controller-manager'
{{- end -}}

{{/* The image. A registry is required: without one, container runtimes would ask a public registry for "sluice", which is
an image of someone else. */}}
{{- define "sluice.image" -}}
{{- $registry := default .Values.image.registry (.Values.global).imageRegistry -}}
{{- $name := .Values.image.repository -}}
{{- if not (include "sluice.namesRegistry" .) -}}
{{- $registry = required "image.registry is not set: name the registry that has Sluice's image, for example --set image.registry=registry.example.com/team" $registry -}}
{{- $name = printf "%s/%s" (trimSuffix "/" $registry) $name -}}
{{- end -}}
{{- if .Values.image.digest -}}
{{ $name }}@{{ .Values.image.digest }}
{{- else -}}
{{ $name }}:{{ include "sluice.string" .Values.image.tag | default .Chart.AppVersion }}
{{- end -}}
{{- end -}}

{{/* Deprecated: image.repository names the registry too, and image.registry names none or the same. (With another one it is
a mirror that has images under their full names.) */}}
{{- define "sluice.namesRegistry" -}}
{{- $host := .Values.image.repository | splitList "/" | first -}}
{{- $registry := default .Values.image.registry (.Values.global).imageRegistry | default "" | splitList "/" | first -}}
{{- if and (contains "/" .Values.image.repository) (regexMatch "[.:]|^localhost$" $host) (has $registry (list "" $host)) -}}
true
{{- end -}}
{{- end -}}

{{/* Secrets to pull the image with, as a field of a pod's spec: those of the chart and the global ones, which are names or
objects with a name. */}}
{{- define "sluice.imagePullSecrets" -}}
{{- $secrets := list -}}
{{- range concat (.Values.imagePullSecrets | default list) ((.Values.global).imagePullSecrets | default list) -}}
{{- $secrets = append $secrets (kindIs "string" . | ternary (dict "name" .) .) -}}
{{- end -}}
{{- with $secrets -}}
imagePullSecrets: {{- toYaml (uniq .) | nindent 0 }}
{{- end -}}
{{- end -}}

{{/* What puts gate and label on pods: "v1" or "v1beta1" (mutating policies of that version), "webhook", or nothing.
Without a cluster to ask (`helm template`) the version decides that is rendered for. */}}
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

{{/* The bindings that the uninstall hook deletes, as a JSON list: those that add the gate, and those that require it. */}}
{{- define "sluice.gatingBindings" -}}
{{- $names := list -}}
{{- if include "sluice.mutates" . -}}
{{- range concat (list "gate" "job-gate") (.Values.admission.guards | ternary (list "request" "job-request") list) -}}
{{- $names = append $names (printf "%s-%s" (include "sluice.fullname" $) .) -}}
{{- end -}}
{{- end -}}
{{- toJson $names -}}
{{- end -}}

{{/* The subjects that may read the Lease, as a JSON list. GKE can reject bindings to system:authenticated, which there includes
every Google account. Some tools pass the version without its suffix, so GKE is also recognised by an API group. */}}
{{- define "sluice.leaseReaders" -}}
{{- if ne (toString .Values.rbac.leaseReaders) "auto" -}}
{{- .Values.rbac.leaseReaders | default list | toJson -}}
{{- else if or (contains "-gke" .Capabilities.KubeVersion.Version) (.Capabilities.APIVersions.Has "networking.gke.io/v1") -}}
[]
{{- else -}}
[{"apiGroup": "rbac.authorization.k8s.io", "kind": "Group", "name": "system:authenticated"}]
{{- end -}}
{{- end -}}

{{/* The admission policies without which pods may run without slots, or records be edited; none if nobody may look. */}}
{{- define "sluice.policies" -}}
{{- if .Values.rbac.clusterScopedReads -}}
{{- $names := list "request" "template" "guard" "binding" "status" "claim" "claim-guard" "cage" "limit-cage" "claim-cage" "job-request" "job-guard" "job-cage" -}}
{{- if eq (include "sluice.mutates" .) "v1" -}}
{{- $names = concat (list "gate" "attempt" "claim-user" "job-gate" "job-attempt") $names -}}
{{- end -}}
{{- $fullname := include "sluice.fullname" . -}}
{{- range $index, $name := $names -}}
{{- if $index }},{{ end }}{{ $fullname }}-{{ $name -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The namespaces that the webhook looks at: all or the ones served, without the excluded ones. Selected by the name, which the
API server writes; never by a label that tenants can write. */}}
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

{{/* CEL: the same choice for policies. The server reads the selectors of every policy anew for each write in the cluster, of
whatever kind, and conditions only for the kinds of the policy. So policies have no namespaceSelector. */}}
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

{{/* Only objects that have our label before or after the change. It is worth its price for policies that would otherwise look at
each write to a pod. */}}
{{- define "sluice.labelled" -}}
objectSelector:
  matchExpressions:
  - {key: sluice.dev/managed, operator: Exists}
{{- end -}}

{{/* CEL: this map has a key of ours, or this list an entry. In the form that the server evaluates fastest, because most policies
look at objects that have none. */}}
{{- define "sluice.hasOurs" -}}
has({{ . }}) && {{ . }}.exists(k, k.startsWith('sluice.dev/'))
{{- end -}}

{{- define "sluice.served" -}}
- name: served
  expression: "{{ include "sluice.serves" . }}"
{{- end -}}

{{/* For the container of the controller and of the hook: restricted PodSecurity. */}}
{{- define "sluice.containerSecurityContext" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end -}}

{{/* What the controller logs, as src/cli/controller/log.rs reads it: each entry makes sense, and one is about this program.
The schema of the values would answer a typing error with these patterns. */}}
{{- define "sluice.logLevel" -}}
{{- $value := include "sluice.string" .Values.logLevel -}}
{{- $level := `(?i:off|error|warn|info|debug|trace|[0-5])` -}}
{{- $ours := `(sluice|kube|tower|hyper|rustls|mio)[a-z0-9_:]*` -}}
{{- $entry := printf `(%s|%s|[-:a-zA-Z0-9_]+=%s?|[-:a-zA-Z0-9_]*\[[^,]+)? *` $level $ours $level -}}
{{- $all := regexMatch (printf `^ *%s(, *%s)*$` $entry $entry) $value -}}
{{- $some := regexMatch (printf `(^|,) *(%s *(,|$)|%s|[-:a-zA-Z0-9_]*\[)` $level $ours) $value -}}
{{- if not (and $all $some) -}}
{{- fail (printf "logLevel: %q means nothing to the controller; write off, error, warn, info, debug or trace, or levels by module as in info,sluice=debug" $value) -}}
{{- end -}}
{{- $value -}}
{{- end -}}
