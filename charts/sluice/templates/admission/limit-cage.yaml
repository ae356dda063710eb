{{- if .Values.admission.guards }}
# Least-privilege rules for Sluice's service accounts. RBAC can only grant create, patch and delete on all limits. The
# controller needs those verbs only for worker limits, which are owned by their family's limit, and to delete locks with
# idleSeconds. Backups are often restored without owner references; the sluice.dev/parent-generation annotation then
# identifies a worker limit, and the controller restores its owner. Like the other cages, this applies in every
# namespace, served or not. (The "status" policy covers status writes.)
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-limit-cage
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    {{- include "sluice.matchAll" . | nindent 4 }}
    resourceRules:
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE, DELETE]
      resources: [concurrencylimits, locks]
      scope: "*"
  matchConditions:
  - name: our-accounts
    expression: >-
      request.userInfo.username in [{{ include "sluice.controllerUser" . | squote }}, {{ include "sluice.cleanupUser" . | squote }}]
  variables:
  - name: wasRestoredWithoutOwner
    expression: >-
      request.operation == 'UPDATE' && 'sluice.dev/parent-generation' in oldObject.metadata.?annotations.orValue({})
      && oldObject.metadata.?ownerReferences.orValue([]).size() == 0
  validations:
  {{- $isOwnedByFamily := "limit.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false) && owner.kind == 'ConcurrencyLimit' && owner.apiVersion.startsWith('sluice.dev/'))" }}
  {{- $deletesIdleLock := "(request.operation == 'DELETE' && request.resource.resource == 'locks' && has(dyn(oldObject).spec.idleSeconds))" }}
  # A create has no oldObject, and a delete has no object.
  - expression: >-
      (variables.wasRestoredWithoutOwner ? [object] : [object, oldObject]).all(limit, limit == null
        || {{ $isOwnedByFamily }})
      || {{ $deletesIdleLock }}
    message: >-
      Sluice's service account may only create, change and delete the limits of a family's workers, and delete locks
      that have spec.idleSeconds
    reason: Forbidden
---
{{ include "sluice.binding" (list . "limit-cage" "Deny") }}
{{- end }}
