{{- if include "sluice.secureMetrics" . }}
{{- $reader := include "sluice.metricsReader" . }}
{{- $labels := include "sluice.labels" . }}
# For scrapers. It needs a ClusterRoleBinding; a RoleBinding has no effect.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $reader }}
  labels: {{- $labels | nindent 4 }}
rules:
- nonResourceURLs: [/metrics]
  verbs: [get]
{{- if .Values.metrics.serviceMonitor }}
---
# The ServiceMonitor's account. Prometheus cannot verify the controller's certificate, so it must not send its own token.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $reader }}
  namespace: {{ toYaml .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
automountServiceAccountToken: false
---
# Kubernetes writes the token. OpenShift and Alloy reject a ServiceMonitor that reads one from a file.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $reader }}
  namespace: {{ toYaml .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    kubernetes.io/service-account.name: {{ $reader }}
type: kubernetes.io/service-account-token
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $reader }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $reader }}}
subjects:
- {kind: ServiceAccount, name: {{ $reader }}, namespace: {{ toYaml .Release.Namespace }}}
{{- end }}
{{- end }}
