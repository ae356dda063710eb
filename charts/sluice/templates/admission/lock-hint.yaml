{{- if .Values.admission.guards }}
# Warns when a tool updates a lock that a client created on demand, and the lock retains the client's idleSeconds.
# Applying a manifest does not remove a field that the manifest never had, so the controller would delete a lock that is
# meant to be permanent.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-lock-hint
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    {{- include "sluice.matchAll" . | nindent 4 }}
    resourceRules:
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [UPDATE]
      resources: [locks]
      scope: "*"
  matchConditions:
  # kubectl and GitOps tools name their field manager. Commands such as `sluice pause` do not.
  - name: updated-by-a-tool
    expression: >-
      has(object.spec.idleSeconds) && !(dyn(request.options).?fieldManager.orValue('') in ['', 'sluice'])
      && {{ include "sluice.serves" . }}
  variables:
  - name: idleSecondsManagers
    expression: >-
      dyn(object.metadata).?managedFields.orValue([])
      .filter(it, 'f:idleSeconds' in it.?fieldsV1[?'f:spec'].orValue({})).map(it, it.manager)
  # A client-side apply does not become an owner of a field whose value it leaves unchanged.
  - name: isApplied
    expression: >-
      object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('').contains('"idleSeconds"')
  validations:
  - expression: variables.idleSecondsManagers != ['sluice'] || variables.isApplied
    messageExpression: >-
      'lock ' + object.metadata.name + ' still has spec.idleSeconds from its creation, and is deleted after '
      + string(object.spec.idleSeconds) + ' idle seconds; to make it permanent, run: kubectl patch slock '
      + object.metadata.name + ' -n ' + request.namespace + ' --type merge -p \'{"spec":{"idleSeconds":null}}\''
---
{{ include "sluice.binding" (list . "lock-hint" "Warn") }}
{{- end }}
