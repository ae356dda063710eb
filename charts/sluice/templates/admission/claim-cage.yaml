{{- if .Values.admission.guards }}
# Restricts Sluice's service accounts to writing the status of claims and deleting finished claims. An attacker with the
# controller's token therefore cannot remove an active claim without leaving a trace in its history. Like the other
# cages, this applies in every namespace, served or not. (Their roles do not allow creating claims, and spec.user would
# attribute such a claim to them.)
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-claim-cage
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    {{- include "sluice.matchAll" . | nindent 4 }}
    resourceRules:
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [UPDATE, DELETE]
      resources: [slotclaims]
      scope: "*"
  matchConditions:
  - name: our-accounts
    expression: >-
      request.userInfo.username in [{{ include "sluice.controllerUser" . | squote }}, {{ include "sluice.cleanupUser" . | squote }}]
  validations:
  - expression: request.operation == 'DELETE'
    message: Sluice's service account may only change the status of a claim
    reason: Forbidden
  {{- $phase := "oldObject.?status.?phase.orValue('Pending')" }}
  {{- $isGrantedRate := printf "%s == 'Granted' && oldObject.spec.?kind.orValue('') == 'RateLimit'" $phase }}
  {{- $isNotAnAllotment := "(!oldObject.spec.?reusable.orValue(false) || size(oldObject.spec.?slots.orValue([])) != 1)" }}
  # A take from a rate limit has consumed its slots once it is granted. An allotment is held until its release.
  - expression: >-
      request.operation != 'DELETE' || oldObject.spec.?release.orValue(false)
      || {{ $phase }} in ['Denied', 'TimedOut', 'Revoked', 'Released']
      || ({{ $isGrantedRate }}
        && {{ $isNotAnAllotment }})
    message: Sluice's service account may delete only claims that were released, are in a final phase, or have consumed their slots
    reason: Forbidden
---
{{ include "sluice.binding" (list . "claim-cage" "Deny") }}
{{- end }}
