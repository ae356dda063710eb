{{- if .Values.admission.guards }}
# Least-privilege rules for Sluice's service accounts. RBAC can only grant create, patch and delete on all limits. The
# controller needs those verbs only for worker limits, which are owned by their family's limit, and to delete locks with
# idleSeconds. Backups are often restored without owner references; the sluice.dev/parent-generation annotation then
# identifies a worker limit, and the controller restores its owner. Like the other cages, this applies in every
# namespace, served or not. (The "status" policy covers status writes.)
#
# It also denies two mistakes of users. A CRD rule could not exempt a restored limit, because it cannot read labels, and would
# slow down every status write.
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
  - name: our-accounts-or-a-setting-to-check
    expression: >-
      {{ include "sluice.ourAccounts" . }}
      || (request.operation != 'DELETE' && {{ include "sluice.watches" . }}
        && (has(object.spec.perWorker) || has(object.spec.allowedNamespaces.selector)))
  variables:
  - name: caged
    expression: {{ include "sluice.ourAccounts" . }}
  - name: isExempt
    expression: >-
      variables.caged || {{ include "sluice.mistakes.isOwnedOrRestored" . }}
  {{- $ignoresSelector := "(has(%[1]s.spec.allowedNamespaces.selector) && %[1]s.spec.allowedNamespaces.from != 'Selector')" }}
  - name: addsIgnoredSelector
    expression: >-
      {{ printf $ignoresSelector "object" }}
      && !(request.operation == 'UPDATE' && {{ printf $ignoresSelector "oldObject" }}
        && object.spec.allowedNamespaces.selector == oldObject.spec.allowedNamespaces.selector)
  - name: wasRestoredWithoutOwner
    expression: >-
      request.operation == 'UPDATE' && 'sluice.dev/parent-generation' in oldObject.metadata.?annotations.orValue({})
      && oldObject.metadata.?ownerReferences.orValue([]).size() == 0
  validations:
  {{- $isOwnedByFamily := "limit.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false) && owner.kind == 'ConcurrencyLimit' && owner.apiVersion.startsWith('sluice.dev/'))" }}
  {{- $deletesIdleLock := "(request.operation == 'DELETE' && request.resource.resource == 'locks' && has(dyn(oldObject).spec.idleSeconds))" }}
  # A create has no oldObject, and a delete has no object.
  - expression: >-
      !variables.caged
      || (variables.wasRestoredWithoutOwner ? [object] : [object, oldObject]).all(limit, limit == null
        || {{ $isOwnedByFamily }})
      || {{ $deletesIdleLock }}
    message: >-
      Sluice's service account may only create, change and delete the limits of a family's workers, and delete locks
      that have spec.idleSeconds
    reason: Forbidden
  - expression: variables.isExempt || !variables.addsIgnoredSelector
    message: >-
      spec.allowedNamespaces.selector has no effect unless spec.allowedNamespaces.from is Selector: set "from: Selector", or
      remove the selector
  - expression: >-
      variables.isExempt || !{{ include "sluice.mistakes.dropsClaims" . }}
    message: >-
      {{- include "sluice.mistakes.dropsClaimsMessage" . | nindent 6 }}
---
{{ include "sluice.binding" (list . "limit-cage" "Deny") }}
{{- end }}
