{{/* The admission webhook inside the controller, for clusters without mutating policies: its names and its port. */}}

{{/* The configuration. The uninstall hook removes it by the same name as the binding of the policy "gate". */}}
{{- define "sluice.webhook.configuration" -}}
{{- include "sluice.fullname" . -}}-gate
{{- end -}}

{{- define "sluice.webhook.service" -}}
{{- include "sluice.fullname" . -}}-webhook
{{- end -}}

{{- define "sluice.webhook.serviceManifest" -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "sluice.webhook.service" . }}
  namespace: {{ toYaml .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  selector: {{- include "sluice.selectorLabels" . | nindent 4 }}
  ports:
  - {name: webhook, port: 443, targetPort: webhook}
{{- end -}}

{{/* Private clusters of GKE let API servers reach 443 and 10250 on nodes, and nothing else. */}}
{{- define "sluice.webhook.port" -}}
{{- (.Values.webhook).port | default 10250 | int -}}
{{- end -}}

{{/* Arguments of the controller. */}}
{{- define "sluice.webhook.arguments" -}}
- --webhook-addr
- "[::]:{{ include "sluice.webhook.port" . }}"
- --webhook-configuration={{ include "sluice.webhook.configuration" . }}
- --webhook-host={{ include "sluice.webhook.service" . }}.{{ .Release.Namespace }}.svc
{{- end -}}
