{{/* Names and port of the controller's admission webhook, which is used on clusters without mutating policies. */}}

{{/* Non-empty if the release has the webhook. The upgrade that adds the policies keeps it: API servers load policies only
once per second, and without either mechanism annotated pods are denied and pod rules do not apply. Their mutations are
idempotent, so both can run. The next upgrade finds the policies, and removes the webhook. */}}
{{- define "sluice.webhook.isServed" -}}
{{- $mechanism := include "sluice.mutates" . -}}
{{- $name := include "sluice.webhook.configuration" . -}}
{{- if eq $mechanism "webhook" -}}
true
{{- else if and $mechanism
  (lookup "admissionregistration.k8s.io/v1" "MutatingWebhookConfiguration" "" $name).webhooks
  (not (lookup (printf "admissionregistration.k8s.io/%s" $mechanism) "MutatingAdmissionPolicyBinding" "" $name)) -}}
true
{{- end -}}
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
