{{- if .Values.admission.guards }}
# Warns about settings of a family that match no pod, as `worker::unmatched_setting` in crates/api does, about a change
# to the mode of a worker's limit, which the controller reverts, and about an edit that ends the pause of a worker
# unnoticed. It denies nothing, so existing manifests apply.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-family-hint
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    {{- include "sluice.matchAll" . | nindent 4 }}
    resourceRules:
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE]
      resources: [concurrencylimits]
      scope: "*"
  matchConditions:
  - name: written-by-a-user
    expression: >-
      request.userInfo.username != {{ include "sluice.controllerUser" . | squote }}
      && {{ include "sluice.serves" . }}
  variables:
  - name: label
    expression: object.spec.?perWorker.?podLabel.orValue('sluice.dev/worker')
  - name: unmatched
    expression: >-
      object.spec.?perWorker.?overrides.orValue({}).filter(worker, worker.size() > 253
        || !worker.matches('^{{ include "sluice.grammar.worker" . }}$') || worker.startsWith(object.metadata.name + '--'))
  - name: before
    expression: "request.operation == 'CREATE' ? {} : oldObject.spec"
  - name: paused
    expression: object.spec.?pausedWorkers.orValue({})
  - name: resumed
    expression: variables.before.?pausedWorkers.orValue({}).filter(worker, !(worker in variables.paused))
  validations:
  - expression: "!format.qualifiedName().validate(variables.label).hasValue()"
    messageExpression: >-
      'spec.perWorker.podLabel ' + {{ include "sluice.grammar.quoted" "variables.label" }}
      + ' is not a valid label key, so no pod has it; use a key such as customer or example.com/worker'
  - expression: >-
      !['kubernetes.io/hostname', 'node.kubernetes.io/', 'topology.kubernetes.io/'].exists(it, variables.label.startsWith(it))
    messageExpression: >-
      'spec.perWorker.podLabel ' + {{ include "sluice.grammar.quoted" "variables.label" }}
      + " is a node label, but Sluice reads a pod's labels before the pod has a node; use a label that you set on the pod"
  - expression: variables.unmatched.size() == 0
    messageExpression: >-
      'spec.perWorker.overrides key ' + {{ include "sluice.grammar.quoted" "variables.unmatched[0]" }}
      + " is not a worker's name; use only the value of the pod label, such as worker-1"
  - expression: >-
      request.operation == 'CREATE' || object.spec.mode == oldObject.spec.mode
      || !('sluice.dev/parent-generation' in object.metadata.?annotations.orValue({}))
    message: >-
      the mode of a worker's limit follows its family, so Sluice reverts this edit; to pause only this worker, run
      `sluice pause FAMILY:WORKER`, or add it to spec.pausedWorkers of the family
  - expression: request.?options.?fieldManager.orValue('') != 'kubectl-replace' || variables.resumed.size() == 0
    messageExpression: >-
      'worker ' + variables.resumed[0] + ' was paused, and is resumed because this manifest omits it: add it to'
      + ' spec.pausedWorkers, or use kubectl apply, which retains pauses'
  # The CRD turns a null into an empty reason, but in the patch of a later `kubectl apply` it deletes the key.
  - expression: >-
      request.?options.?fieldManager.orValue('') != 'kubectl-client-side-apply'
      || object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('')
        .find('"pausedWorkers":[{]("[^"]*":"([^"\\\\]|\\\\.)*",)*"[^"]*":null') == ''
    message: >-
      an entry of spec.pausedWorkers has no value, so applying this manifest to an existing limit resumes the worker: give
      a reason, or ""
  - expression: >-
      object.spec.mode != 'Disabled' || variables.paused.size() == 0
      || (variables.before.?mode.orValue('') == 'Disabled'
        && variables.paused.all(worker, worker in variables.before.?pausedWorkers.orValue({})))
    message: >-
      a Disabled family starts every request, also on the workers in spec.pausedWorkers; to keep them paused, use
      mode: Active
  # The "limit-cage" policy denies this edit of other limits.
  - expression: >-
      !{{ include "sluice.mistakes.dropsClaims" . }}
      || !{{ include "sluice.mistakes.isExempt" . }}
    message: >-
      {{- include "sluice.mistakes.dropsClaimsMessage" . | nindent 6 }}
---
{{ include "sluice.binding" (list . "family-hint" "Warn") }}
{{- end }}
