{{- if or .Values.metrics.service .Values.metrics.serviceMonitor }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "sluice.fullname" . }}-metrics
  namespace: {{ toYaml .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  selector: {{- include "sluice.selectorLabels" . | nindent 4 }}
  ports:
  - {name: metrics, port: 9090, targetPort: metrics}
{{- end }}
