{{- if .Values.admission.guards }}
# Validates the request of a new claim, and reports the invalid entry. Keys have the same grammar as in pod annotations
# (crates/api/src/key.rs). A CRD rule makes the request immutable, so on update only the session label is checked.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-claim
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    {{- include "sluice.matchAll" . | nindent 4 }}
    resourceRules:
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE]
      resources: [slotclaims]
      scope: "*"
  matchConditions:
  {{- include "sluice.served" . | nindent 2 }}
  variables:
  - name: creates
    expression: request.operation == 'CREATE'
  - name: user
    expression: object.spec.?user.orValue('')
  - name: sessionLabel
    expression: object.metadata.?labels[?'sluice.dev/session']
  - name: slots
    expression: "variables.creates ? object.spec.?slots.orValue([]) : []"
  - name: locks
    expression: "variables.creates ? object.spec.?locks.orValue([]) : []"
  # A key maps to an object name by replacing ':' with '--', and that name is limited to 253 characters. A worker adds
  # one segment.
  - name: badSlots
    expression: >-
      variables.slots.map(s, s.limit).filter(k, !(
        k.matches('^{{ include "sluice.grammar.key" . }}$')
        && k.substring(k.lastIndexOf('/') + 1).replace(':', '--').size() <= 253))
  - name: badWorkers
    expression: >-
      variables.slots.filter(s, has(s.worker) && !(
        s.worker.matches('^{{ include "sluice.grammar.worker" . }}$')
        && s.limit.substring(s.limit.lastIndexOf('/') + 1).replace(':', '--').size() + 2 + s.worker.size() <= 253))
        .map(s, s.worker)
  - name: badLocks
    expression: >-
      variables.locks.map(l, l.lock).filter(k, !(
        k.matches('^{{ include "sluice.grammar.key" . }}$')
        && !k.matches('(^|[/:])(shared|exclusive)$')
        && k.substring(k.lastIndexOf('/') + 1).replace(':', '--').size() <= 253))
  # The pod that a service account token is bound to. Empty for other credentials.
  - name: tokenPodUid
    expression: request.userInfo.?extra[?'authentication.kubernetes.io/pod-uid'].orValue([])
  - name: tokenPodName
    expression: request.userInfo.?extra[?'authentication.kubernetes.io/pod-name'].orValue([])
  validations:
  - expression: "!variables.creates || variables.user == request.userInfo.username"
    messageExpression: >-
      variables.user == ''
      ? 'spec.user: must be the creator of the claim; set it to ' + strings.quote(request.userInfo.username)
      : 'spec.user: ' + {{ include "sluice.grammar.quoted" "variables.user" }} + ' is not the creator of this claim; set it to '
        + strings.quote(request.userInfo.username) + ', or omit it if the cluster sets it automatically'
    reason: Forbidden
  - expression: variables.badSlots.size() == 0
    messageExpression: >-
      'spec.slots: limit ' + {{ include "sluice.grammar.quoted" "variables.badSlots[0]" }}
      + ' is not of the form [namespace/]limit, such as gpu, gpu:worker-1 or licences/matlab. Use a-z and 0-9,'
      + ' separated by a single "-" or ".", and ":" between segments. Names are limited to 253 characters'
  - expression: variables.badWorkers.size() == 0
    messageExpression: >-
      'spec.slots: worker ' + {{ include "sluice.grammar.quoted" "variables.badWorkers[0]" }}
      + ' is not of the form worker-1. Use a valid label value. The limit and worker names'
      + ' together are limited to 253 characters'
  - expression: variables.badLocks.size() == 0
    messageExpression: >-
      'spec.locks: lock ' + {{ include "sluice.grammar.quoted" "variables.badLocks[0]" }}
      + ' is not of the form [namespace/]lock, such as deploy or infra/schema. Use a-z and 0-9, separated by a single'
      + ' "-" or ".", and ":" between segments. Names are limited to 253 characters, and the last segment cannot be shared'
      + ' or exclusive (use the mode field)'
  - expression: >-
      !variables.creates || !has(object.spec.podRef)
      || (variables.tokenPodUid == [object.spec.podRef.uid] && variables.tokenPodName == [object.spec.podRef.name])
    messageExpression: >-
      'spec.podRef: pod ' + {{ include "sluice.grammar.quoted" "object.spec.podRef.name" }}
      + ' did not send this request. Binding a claim to a pod requires the token of that pod; '
      + (variables.tokenPodName.size() == 0 ? 'this request has no pod-bound token'
      : 'this request comes from pod ' + strings.quote(variables.tokenPodName[0]))
      + '. Omit podRef and renew the claim within its lease duration instead'
    reason: Forbidden
  # A holder selects its claims by this label.
  - expression: >-
      variables.sessionLabel == optional.none() || variables.sessionLabel.value() == object.spec.?session.orValue('')
      || (!variables.creates && variables.sessionLabel == oldObject.metadata.?labels[?'sluice.dev/session'])
    messageExpression: >-
      'label sluice.dev/session: ' + {{ include "sluice.grammar.quoted" "variables.sessionLabel.value()" }}
      + ' does not match spec.session ' + strings.quote(object.spec.?session.orValue('')) + '; set both to the same value'
---
{{ include "sluice.binding" (list . "claim" "Deny") }}
{{- end }}
