{{- $labels := include "sluice.stringMap" (list (include "sluice.labels" . | fromYaml) .Values.metrics.operatorLabels) | fromJson }}
{{- if .Values.metrics.serviceMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "sluice.fullname" . | toYaml }}
  namespace: {{ toYaml .Release.Namespace }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ include "sluice.name" . | toYaml }}
      app.kubernetes.io/instance: {{ toYaml .Release.Name }}
  endpoints:
  # The "namespace" metric label is the limit's namespace, not the controller's.
  - port: metrics
    honorLabels: true
    {{- if include "sluice.secureMetrics" . }}
    scheme: https
    # Each replica generates a self-signed certificate in memory.
    tlsConfig: {insecureSkipVerify: true}
    authorization:
      type: Bearer
      credentials: {name: {{ include "sluice.metricsReader" . }}, key: token}
    {{- end }}
    {{- with .Values.metrics.metricRelabelings }}
    metricRelabelings: {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
{{- if .Values.metrics.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "sluice.fullname" . | toYaml }}
  namespace: {{ toYaml .Release.Namespace }}
  labels: {{- toYaml $labels | nindent 4 }}
{{- $runbook := "https://github.com/sluice-dev/sluice/blob/main/docs/runbook.md" }}
{{- $spec := .Files.Get "files/alerts.yaml" | replace $runbook (.Values.metrics.runbookUrl | default $runbook) | fromYaml }}
{{- range $rule := (first $spec.groups).rules }}
{{- if hasKey $rule.labels "namespace" }}{{ $_ := set $rule.labels "namespace" $.Release.Namespace }}{{ end }}
{{- end }}
{{- /* Each release alerts for itself. Only its own ServiceMonitor is known to label the series with `service`. */}}
{{- if .Values.metrics.serviceMonitor }}
{{- $service := printf "%s-metrics" (include "sluice.fullname" .) }}
{{- $selector := printf "{service=%q}" $service }}
{{- range $rule := (first $spec.groups).rules }}
{{- $selected := regexReplaceAll "sluice_[a-z_]+" $rule.expr (printf "${0}%s" $selector) }}
{{- /* Merge the new selector with one that the metric already has. */}}
{{- $_ := set $rule "expr" (replace "}{" "," $selected) }}
{{- $_ = set $rule.labels "service" $service }}
{{- end }}
{{- end }}
spec: {{- toYaml $spec | nindent 2 }}
{{- end }}
{{- if .Values.metrics.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "sluice.fullname" . }}-dashboard
  namespace: {{ toYaml .Release.Namespace }}
  labels: {{- merge (dict "grafana_dashboard" "1") (include "sluice.labels" . | fromYaml) | toYaml | nindent 4 }}
data:
  sluice.json: {{ .Files.Get "files/dashboard.json" | toJson }}
{{- end }}
