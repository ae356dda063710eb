{{/* Names and port of the controller's admission webhook, which is used on clusters without mutating policies. */}}

{{/* The state of the webhook configuration before this operation, as a JSON object. It is empty without a cluster to query, and
if there is no configuration. */}}
{{- define "sluice.webhook.installed" -}}
{{- $state := dict -}}
{{- if include "sluice.mutates" . -}}
{{- with lookup "admissionregistration.k8s.io/v1" "MutatingWebhookConfiguration" "" (include "sluice.webhook.configuration" .) -}}
{{- $state = dict "hasWebhooks" (not (empty .webhooks)) "isOfHelm" (hasKey (.metadata.annotations | default dict) "meta.helm.sh/release-name") -}}
{{- end -}}
{{- end -}}
{{- toJson $state -}}
{{- end -}}

{{/* Non-empty if the release has the webhook. The upgrade that adds the policies keeps it: API servers load policies only
once per second, and without either mechanism annotated pods are denied and pod rules do not apply. Their mutations are
idempotent, so both can run. The next upgrade finds the policies, and removes the webhook. Helm can delete only a
configuration that it owns, so the operation that takes one over keeps it too. */}}
{{- define "sluice.webhook.isServed" -}}
{{- $mechanism := include "sluice.mutates" . -}}
{{- $name := include "sluice.webhook.configuration" . -}}
{{- if eq $mechanism "webhook" -}}
true
{{- else -}}
{{- $installed := include "sluice.webhook.installed" . | fromJson -}}
{{- if and $installed.hasWebhooks (not (and $installed.isOfHelm
  (lookup (printf "admissionregistration.k8s.io/%s" $mechanism) "MutatingAdmissionPolicyBinding" "" $name))) -}}
true
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The Service through which API servers call the webhook. */}}
{{- define "sluice.webhook.serviceObject" -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "sluice.webhook.service" . }}
  namespace: {{ toYaml .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
  annotations:
    # Argo CD otherwise prunes the Service before it empties the webhook configuration.
    argocd.argoproj.io/sync-options: PruneLast=true
spec:
  selector: {{- include "sluice.selectorLabels" . | nindent 4 }}
  ports:
  - {name: webhook, port: 443, targetPort: webhook}
{{- end -}}

{{/* Name of the webhook configuration. It equals the name of the "gate" policy binding, so the uninstall hook deletes
either by one name. */}}
{{- define "sluice.webhook.configuration" -}}
{{- include "sluice.fullname" . -}}-gate
{{- end -}}

{{- define "sluice.webhook.service" -}}
{{- include "sluice.fullname" . -}}-webhook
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
