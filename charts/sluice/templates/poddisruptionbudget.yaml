{{- if gt (int .Values.controller.replicas) 1 }}
# A drain evicts one replica at a time, so that another can take over immediately.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "sluice.fullname" . | toYaml }}
  namespace: {{ toYaml .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "sluice.selectorLabels" . | nindent 6 }}
{{- end }}
