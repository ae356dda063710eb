{{- if .Values.admission.guards }}
# The status of a limit or lock lists its holders, and the status of a claim is its grant. Only the controller can write
# them, regardless of other users' roles, and the "bypass" verb does not apply. (To repair a status manually, delete
# this policy's binding first.)
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-status
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    {{- include "sluice.matchAll" . | nindent 4 }}
    resourceRules:
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [UPDATE]
      resources: [concurrencylimits/status, locks/status, slotclaims/status]
      scope: "*"
  matchConditions:
  {{- include "sluice.served" . | nindent 2 }}
  validations:
  - expression: request.userInfo.username == {{ include "sluice.controllerUser" . | squote }}
    message: >-
      only the Sluice controller may write the status of limits, locks and claims. To release a claim, set its spec.release.
      To release the slots of a holder that is gone, annotate the limit with sluice.dev/release: <uid of the holder>
    reason: Forbidden
---
{{ include "sluice.binding" (list . "status" "Deny") }}
{{- end }}
