{{/* The parts that the controller's pods and the uninstall hook's pod share. Templates that differ between the two take a dict
with "root" (the chart's context), "component" (controller or cleanup) and "container" (the container's name). */}}

{{- define "sluice.metricsPort" -}}
{{- .Values.metrics.port | default 9090 | int -}}
{{- end -}}

{{- define "sluice.healthPort" -}}
{{- .Values.controller.healthPort | default 8080 | int -}}
{{- end -}}

{{- define "sluice.pod.metadata" -}}
{{- $values := .root.Values -}}
{{- $selector := set (include "sluice.selectorLabels" .root | fromYaml) "app.kubernetes.io/component" .component -}}
{{- $annotations := dict "kubectl.kubernetes.io/default-container" .container -}}
{{- if $values.rbac.openshift -}}
{{- /* The account may use every constraint (see _rbac.tpl); its own pods need the strictest one. */ -}}
{{- $_ := set $annotations "openshift.io/required-scc" (empty $values.controller.hostNetwork | ternary "restricted-v2" "hostnetwork-v2") -}}
{{- end -}}
{{- range $key, $value := include "sluice.stringMap" (list $values.controller.podAnnotations) | fromJson -}}
{{- /* These two annotations name a container, which must exist in the pod. */ -}}
{{- if eq $key "container.apparmor.security.beta.kubernetes.io/controller" -}}
{{- $key = printf "container.apparmor.security.beta.kubernetes.io/%s" $.container -}}
{{- end -}}
{{- if or (eq $.component "controller") (ne $key "kubectl.kubernetes.io/default-container") -}}
{{- $_ := set $annotations $key $value -}}
{{- end -}}
{{- end -}}
labels: {{- include "sluice.stringMap" (list $values.commonLabels $values.controller.podLabels $selector) | fromJson | toYaml | nindent 2 }}
annotations: {{- toYaml $annotations | nindent 2 }}
{{- end -}}

{{- define "sluice.pod.spec" -}}
{{- $controller := .root.Values.controller -}}
automountServiceAccountToken: true
enableServiceLinks: false
{{- if $controller.hostNetwork }}
hostNetwork: true
dnsPolicy: ClusterFirstWithHostNet
{{- end }}
{{- with $controller.priorityClassName }}
priorityClassName: {{ toYaml . }}
{{- end }}
{{- with include "sluice.imagePullSecrets" .root }}
{{ . }}
{{- end }}
{{- with .root.Values.podSecurityContext }}
securityContext: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with include "sluice.stringMap" (list $controller.nodeSelector) | fromJson }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $controller.tolerations }}
tolerations:
{{- range . }}
- {{ merge (dict "value" (include "sluice.string" .value)) (omit . "value") | toJson }}
{{- end }}
{{- end }}
{{- $affinity := $controller.affinity | default dict }}
{{- if ne .component "controller" }}
{{- /* With one replica on each node, the rule that separates the replicas would leave no node for the hook. */}}
{{- $affinity = omit $affinity "podAntiAffinity" }}
{{- end }}
{{- with $affinity }}
affinity: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* Container fields. "env" holds the chart's own variables. extraEnv replaces those of the same name, because server-side
apply rejects duplicates. */}}
{{- define "sluice.pod.container" -}}
{{- $values := .root.Values -}}
{{- $names := list -}}
{{- $variables := dict -}}
{{- range concat .env ($values.extraEnv | default list) -}}
{{- $names = append $names .name -}}
{{- $variable := omit . "value" -}}
{{- if not (kindIs "invalid" .value) }}{{ $_ := set $variable "value" (include "sluice.string" .value) }}{{ end -}}
{{- $_ := set $variables .name $variable -}}
{{- end -}}
image: {{ include "sluice.image" .root | quote }}
imagePullPolicy: {{ $values.image.pullPolicy }}
{{- with $names }}
env:
{{- range uniq . }}
- {{ get $variables . | toYaml | indent 2 | trimPrefix "  " }}
{{- end }}
{{- end }}
{{- with $values.controller.resources }}
resources:
  {{- range $kind, $amounts := . }}
  {{- /* The API server would read a null quantity as 0. */}}
  {{- if ne $kind "claims" }}{{ $amounts = include "sluice.stringMap" (list $amounts) | fromJson }}{{ end }}
  {{ $kind }}: {{- toYaml $amounts | nindent 4 }}
  {{- end }}
{{- end }}
securityContext: {{- include "sluice.containerSecurityContext" .root | nindent 2 }}
{{- end -}}
