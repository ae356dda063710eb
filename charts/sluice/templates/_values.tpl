{{/* Conversion and validation of values, beyond what values.schema.json can express.

Helm removes a key that is set to null, and its default with it. So every value is either `required` in the schema, or read
in a way that tolerates its absence. A new value must tolerate it, because `helm upgrade --reuse-values` omits it. */}}

{{/* A scalar as a string. Numbers in values files are floats, which toString would print as 2.0260301e+07. */}}
{{- define "sluice.string" -}}
{{- if kindIs "string" . }}{{ . }}{{ else if not (kindIs "invalid" .) }}{{ toJson . }}{{ end -}}
{{- end -}}

{{/* A list of scalars as a JSON list of strings. */}}
{{- define "sluice.strings" -}}
{{- $strings := list -}}
{{- range . }}{{ $strings = append $strings (include "sluice.string" .) }}{{ end -}}
{{- toJson $strings -}}
{{- end -}}

{{/* Merges a list of maps into one JSON map of strings. Later maps take precedence, and null entries are skipped. */}}
{{- define "sluice.stringMap" -}}
{{- $merged := dict -}}
{{- range . -}}
{{- range $key, $value := . -}}
{{- if not (kindIs "invalid" $value) }}{{ $_ := set $merged $key (include "sluice.string" $value) }}{{ end -}}
{{- end -}}
{{- end -}}
{{- toJson $merged -}}
{{- end -}}

{{/* controller.namespaces, separated by commas. */}}
{{- define "sluice.namespaces" -}}
{{- include "sluice.strings" .Values.controller.namespaces | fromJsonArray | join "," -}}
{{- end -}}

{{/* Fails on values that match the schema but cannot work. */}}
{{- define "sluice.validate" -}}
{{- if eq (toJson .Values.enabled) "false" -}}
{{- fail (printf "enabled is false, but only a parent chart can act on it: add `condition: %s.enabled` to the dependency in its Chart.yaml" .Chart.Name) -}}
{{- end -}}
{{- if and (not .Values.rbac.clusterScopedReads) (kindIs "invalid" .Values.metrics.secure) -}}
{{- fail "metrics.secure: a value is required, because rbac.clusterScopedReads is false. Set it to true to let the controller create TokenReviews and SubjectAccessReviews, which are cluster-scoped, or to false to let every pod read the metrics" -}}
{{- end -}}
{{- include "sluice.rules.validate" . -}}
{{- $selector := include "sluice.selectorLabels" . | fromYaml -}}
{{- $maps := dict "commonLabels" .Values.commonLabels "controller.podLabels" .Values.controller.podLabels "controller.podAnnotations" .Values.controller.podAnnotations -}}
{{- range $path, $map := $maps -}}
{{- range $key, $value := include "sluice.stringMap" (list $map) | fromJson -}}
{{- if hasPrefix "sluice.dev/" $key -}}
{{- fail (printf "%s: cannot set %s, because Sluice cannot manage its own pods; remove it" $path $key) -}}
{{- else if and (hasSuffix "Labels" $path) (hasKey $selector $key) (ne $value (get $selector $key)) -}}
{{- fail (printf "%s: cannot change %s, because the Deployment selects its pods by this label; remove it (nameOverride sets app.kubernetes.io/name)" $path $key) -}}
{{- else if and (eq $path "commonLabels") (hasPrefix "rbac.authorization.k8s.io/aggregate-to-" $key) -}}
{{- fail (printf "%s: cannot set %s, because it would give users the controller's permissions; use rbac.aggregate" $path $key) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $ports := dict "metrics.port" (include "sluice.metricsPort" .) "controller.healthPort" (include "sluice.healthPort" .) -}}
{{- if include "sluice.webhook.isServed" . -}}
{{- $_ := set $ports "webhook.port" (include "sluice.webhook.port" .) -}}
{{- end -}}
{{- $used := dict -}}
{{- if .Values.controller.hostNetwork -}}
{{- $_ := set $used "10250" "the kubelet (controller.hostNetwork is true)" -}}
{{- if .Values.networkPolicy.enabled -}}
{{- fail "networkPolicy.enabled cannot be combined with controller.hostNetwork, because a NetworkPolicy does not protect pods on the host network; set it to false and use the node's firewall" -}}
{{- end -}}
{{- end -}}
{{- range $path, $port := $ports -}}
{{- with get $used $port -}}
{{- fail (printf "%s: port %s is already used by %s; choose another, for example --set %s=9443" $path $port . $path) -}}
{{- end -}}
{{- $_ := set $used $port $path -}}
{{- end -}}
{{- end -}}
