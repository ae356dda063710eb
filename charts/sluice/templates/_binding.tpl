{{/*
The binding that activates an admission policy, and has its name. Argument: a list of
  the root context
  the policy's name, without the release's prefix
  the action: Deny or Warn for a validating policy, or Mutate for a mutating one
*/}}
{{- define "sluice.binding" -}}
{{- $root := index . 0 -}}
{{- $name := printf "%s-%s" (include "sluice.fullname" $root) (index . 1) -}}
{{- $action := index . 2 -}}
{{- if eq $action "Mutate" -}}
{{ include "sluice.mutatingHeader" (list $root (index . 1) "MutatingAdmissionPolicyBinding") }}
{{- else -}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "sluice.labels" $root | nindent 4 }}
{{- end }}
spec:
  policyName: {{ $name }}
  {{- if ne $action "Mutate" }}
  validationActions: [{{ $action }}]
  {{- end }}
{{- end -}}

{{/*
The type and metadata of a mutating policy or its binding. Argument: a list of the root context, the policy's name without
the release's prefix, and the kind.

Argo CD waits two seconds between waves, so API servers load the policies before it removes the webhook that they replace.
With kubectl, users apply the objects with the component label first.
*/}}
{{- define "sluice.mutatingHeader" -}}
{{- $root := index . 0 -}}
apiVersion: admissionregistration.k8s.io/{{ include "sluice.mutates" $root }}
kind: {{ index . 2 }}
metadata:
  name: {{ include "sluice.fullname" $root }}-{{ index . 1 }}
  labels: {{- include "sluice.labels" $root | nindent 4 }}
    app.kubernetes.io/component: mutation
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
{{- end -}}
