{{- if .Values.admission.guards }}
{{- $max := max 0 (.Values.controller.maxPriority | default 0 | int64) }}
# Warns about a claim whose priority the controller will lower. It denies nothing. The SDKs and the CLI log the warning.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-claim-hint
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    {{- include "sluice.matchAll" . | nindent 4 }}
    resourceRules:
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [CREATE]
      resources: [slotclaims]
      scope: "*"
  matchConditions:
  {{- include "sluice.served" . | nindent 2 }}
  validations:
  - expression: object.spec.?priority.orValue(0) <= {{ $max }}
    message: >-
      the priority is lowered to {{ $max }}, the maximum on this cluster. Give other requests a lower priority instead,
      or ask a cluster administrator to raise the chart value controller.maxPriority
---
{{ include "sluice.binding" (list . "claim-hint" "Warn") }}
{{- end }}
