{{/* Names and port of the controller's admission webhook, which is used on clusters without mutating policies. */}}

{{/* Name of the webhook configuration. It equals the name of the "gate" policy binding, so the uninstall hook deletes
either by one name. */}}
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

{{/* By default, private GKE clusters allow API servers to reach only ports 443 and 10250 on nodes. */}}
{{- define "sluice.webhook.port" -}}
{{- (.Values.webhook).port | default 10250 | int -}}
{{- end -}}

{{/* The controller's webhook arguments. */}}
{{- define "sluice.webhook.arguments" -}}
- --webhook-addr
- "[::]:{{ include "sluice.webhook.port" . }}"
- --webhook-configuration={{ include "sluice.webhook.configuration" . }}
- --webhook-host={{ include "sluice.webhook.service" . }}.{{ .Release.Namespace }}.svc
{{- end -}}
