{{- if .Values.admission.guards }}
# A claim belongs to the user that created it. Other users cannot renew, release, relabel or delete it, regardless of
# their roles. The controller, the garbage collector, the namespace controller and users with the "bypass" verb on
# concurrencylimits.sluice.dev are exempt. Without this policy, users could free slots that are in use.
#
# No-op writes are allowed, because storage version migration uses them.
#
# The owner is read from oldObject, so only the current owner can transfer a claim. A client does that when its
# refreshed credentials have a different user name. (Operators release slots with the sluice.dev/release annotation on
# the limit, which does not modify the claim.)
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-claim-guard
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
  {{- include "sluice.served" . | nindent 2 }}
  - name: not-the-owner
    expression: request.userInfo.username != oldObject.spec.?user.orValue('')
  - name: not-the-controller
    expression: request.userInfo.username != {{ include "sluice.controllerUser" . | squote }}
  - name: not-a-collector
    expression: >-
      !(request.userInfo.username in [{{ include "sluice.collectors" . | replace "\n" " " }}])
  variables:
  # dyn allows comparing key by key, which also covers fields added by future Kubernetes versions.
  - name: metadata
    expression: "request.operation == 'DELETE' ? dyn({}) : dyn(object.metadata)"
  - name: oldMetadata
    expression: dyn(oldObject.metadata)
  - name: serverManagedFields
    expression: "['managedFields', 'resourceVersion', 'generation']"
  - name: changesClaim
    expression: >-
      request.operation == 'DELETE' || object.spec != oldObject.spec
      || variables.metadata.exists(k, !(k in variables.serverManagedFields)
        && !(k in variables.oldMetadata && variables.metadata[k] == variables.oldMetadata[k]))
      || variables.oldMetadata.exists(k, !(k in variables.serverManagedFields) && !(k in variables.metadata))
  validations:
  - expression: >-
      !variables.changesClaim || {{ include "sluice.bypasses" . }}
    messageExpression: >-
      'this claim belongs to ' + strings.quote(oldObject.spec.?user.orValue(''))
      + ', and no other user may change or delete it. If its holder is gone, see "Release a dead holder" in the runbook.'
      + ' Users with the "bypass" verb on concurrencylimits.sluice.dev may change the claim'
    reason: Forbidden
---
{{ include "sluice.binding" (list . "claim-guard" "Deny") }}
{{- end }}
