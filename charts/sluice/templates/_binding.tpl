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
apiVersion: admissionregistration.k8s.io/{{ include "sluice.mutates" $root }}
kind: MutatingAdmissionPolicyBinding
{{- else -}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
{{- end }}
metadata:
  name: {{ $name }}
  labels: {{- include "sluice.labels" $root | nindent 4 }}
spec:
  policyName: {{ $name }}
  {{- if ne $action "Mutate" }}
  validationActions: [{{ $action }}]
  {{- end }}
{{- end -}}
