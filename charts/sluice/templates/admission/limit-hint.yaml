{{- if .Values.admission.guards }}
{{- $priorityMax := max 0 (.Values.controller.maxPriority | default 0 | int64) }}
# Warns about Sluice's own resources. It denies nothing, so that existing manifests apply and backups can be restored.
#
# - A family's setting matches no pod, as `worker::unmatched_setting` in crates/api reports. An edit changes the mode of a
#   worker's limit, which the controller reverts, or ends a pause unnoticed.
# - Slot names have no effect. An update causes a warning only if it changes a field that the warning is about.
# - A tool updates a lock that a client created on demand. Applying a manifest does not remove the client's idleSeconds, so
#   the controller would delete a lock that is meant to be permanent.
# - The controller will lower a claim's priority. The SDKs and the CLI log that warning.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-limit-hint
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
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [UPDATE]
      resources: [locks]
      scope: "*"
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [CREATE]
      resources: [slotclaims]
      scope: "*"
  matchConditions:
  # Ordinary claims skip the validations. kubectl and GitOps tools name their field manager, and commands such as
  # `sluice pause` do not. The controller copies all names of a family to each worker's limit, even if the worker has fewer slots.
  - name: may-need-a-warning
    expression: >-
      (request.kind.kind == 'SlotClaim' ? object.spec.?priority.orValue(0) > {{ $priorityMax }}
        : request.kind.kind == 'Lock'
        ? has(object.spec.idleSeconds) && !(dyn(request.options).?fieldManager.orValue('') in ['', 'sluice'])
        : request.userInfo.username != {{ include "sluice.controllerUser" . | squote }})
      && {{ include "sluice.serves" . }}
  variables:
  - name: isLimit
    expression: request.kind.kind == 'ConcurrencyLimit'
  - name: isNamed
    expression: variables.isLimit && has(object.spec.slotNames)
  - name: isLock
    expression: request.kind.kind == 'Lock'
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
  - name: sameNames
    expression: variables.before.?slotNames.orValue([]) == object.spec.slotNames
  # The first and last number of a range, or an empty list. The CRD has already validated the entries.
  - name: range
    expression: >-
      object.spec.slotNames[0].contains('..') ? object.spec.slotNames[0].split('..').map(bound, int(bound)) : []
  - name: count
    expression: >-
      variables.range.size() == 2 ? variables.range[1] - variables.range[0] + 1 : object.spec.slotNames.size()
  - name: listed
    expression: "object.spec.slotNames.transformMapEntry(i, name, {name: i})"
  - name: unlisted
    expression: >-
      object.spec.?pausedNames.orValue({}).filter(key,
        !(variables.sameNames && key in variables.before.?pausedNames.orValue({}))
        && ![key.substring(key.indexOf(':') + 1)].all(name, variables.range.size() == 2
          ? name.matches('^(0|[1-9][0-9]{0,8})$') && int(name) >= variables.range[0] && int(name) <= variables.range[1]
          : name in variables.listed))
  - name: unpaused
    expression: variables.before.?pausedNames.orValue({}).filter(key, !(key in object.spec.?pausedNames.orValue({})))
  - name: idleSecondsManagers
    expression: >-
      dyn(object.metadata).?managedFields.orValue([])
      .filter(it, 'f:idleSeconds' in it.?fieldsV1[?'f:spec'].orValue({})).map(it, it.manager)
  # A client-side apply does not become an owner of a field whose value it leaves unchanged.
  - name: isApplied
    expression: >-
      object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('').contains('"idleSeconds"')
  validations:
  - expression: >-
      !variables.isLimit || !format.qualifiedName().validate(variables.label).hasValue()
    messageExpression: >-
      'spec.perWorker.podLabel ' + {{ include "sluice.grammar.quoted" "variables.label" }}
      + ' is not a valid label key, so no pod has it; use a key such as customer or example.com/worker'
  - expression: >-
      !variables.isLimit || !['kubernetes.io/hostname', 'node.kubernetes.io/', 'topology.kubernetes.io/'].exists(it, variables.label.startsWith(it))
    messageExpression: >-
      'spec.perWorker.podLabel ' + {{ include "sluice.grammar.quoted" "variables.label" }}
      + " is a node label, but Sluice reads a pod's labels before the pod has a node; use a label that you set on the pod"
  - expression: >-
      !variables.isLimit || variables.unmatched.size() == 0
    messageExpression: >-
      'spec.perWorker.overrides key ' + {{ include "sluice.grammar.quoted" "variables.unmatched[0]" }}
      + " is not a worker's name; use only the value of the pod label, such as worker-1"
  - expression: >-
      !variables.isLimit || request.operation == 'CREATE' || object.spec.mode == oldObject.spec.mode
      || !('sluice.dev/parent-generation' in object.metadata.?annotations.orValue({}))
    message: >-
      the mode of a worker's limit follows its family, so Sluice reverts this edit; to pause only this worker, run
      `sluice pause FAMILY:WORKER`, or add it to spec.pausedWorkers of the family
  - expression: >-
      !variables.isLimit || request.?options.?fieldManager.orValue('') != 'kubectl-replace' || variables.resumed.size() == 0
    messageExpression: >-
      'worker ' + variables.resumed[0] + ' was paused, and is resumed because this manifest omits it: add it to'
      + ' spec.pausedWorkers, or use kubectl apply, which retains pauses'
  # The CRD turns a null into an empty reason, but in the patch of a later `kubectl apply` it deletes the key.
  - expression: >-
      !variables.isLimit || request.?options.?fieldManager.orValue('') != 'kubectl-client-side-apply'
      || object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('')
        .find('"pausedWorkers":[{]("[^"]*":"([^"\\\\]|\\\\.)*",)*"[^"]*":null') == ''
    message: >-
      an entry of spec.pausedWorkers has no value, so applying this manifest to an existing limit resumes the worker: give
      a reason, or ""
  - expression: >-
      !variables.isLimit || object.spec.mode != 'Disabled' || variables.paused.size() == 0
      || (variables.before.?mode.orValue('') == 'Disabled'
        && variables.paused.all(worker, worker in variables.before.?pausedWorkers.orValue({})))
    message: >-
      a Disabled family starts every request, also on the workers in spec.pausedWorkers; to keep them paused, use
      mode: Active
  # The "limit-cage" policy denies this edit of other limits.
  - expression: >-
      !variables.isLimit || !{{ include "sluice.mistakes.dropsClaims" . }}
      || !{{ include "sluice.mistakes.isOwnedOrRestored" . }}
    message: >-
      {{- include "sluice.mistakes.dropsClaimsMessage" . | nindent 6 }}
  # The CRD turns a null into an empty reason, but in the patch of a later `kubectl apply` it deletes the key.
  - expression: >-
      !variables.isNamed || object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('')
        .find('"pausedNames":[{]("[^"]*":"([^"\\\\]|\\\\.)*",)*"[^"]*":null') == ''
      || request.?options.?fieldManager.orValue('') != 'kubectl-client-side-apply'
    message: >-
      an entry of spec.pausedNames has no value, so applying this manifest to an existing limit resumes the name: give a
      reason, or ""
  - expression: >-
      !variables.isNamed || request.?options.?fieldManager.orValue('') != 'kubectl-replace' || variables.unpaused.size() == 0
    messageExpression: >-
      'name ' + variables.unpaused[0] + ' was paused, and is resumed because this manifest omits it: add it to'
      + ' spec.pausedNames, or use kubectl apply, which retains pauses'
  - expression: >-
      !variables.isNamed || object.spec.slots == variables.count
      || object.spec.?perWorker.?overrides.orValue({}).exists(worker, slots, slots == variables.count)
      || (variables.sameNames && variables.before.slots == object.spec.slots)
    messageExpression: >-
      string(variables.count) + (variables.count == 1 ? ' name' : ' names') + ' but ' + string(object.spec.slots)
      + (object.spec.slots == 1 ? ' slot' : ' slots') + ': set spec.slots: ' + string(variables.count)
      + ', or the remaining names are never granted'
  - expression: >-
      !variables.isNamed || variables.unlisted.size() == 0
    messageExpression: >-
      'paused name ' + variables.unlisted[0] + ' has no effect, because it is not in spec.slotNames: correct or remove'
      + ' the entry in spec.pausedNames'
  - expression: >-
      !variables.isLock || variables.idleSecondsManagers != ['sluice'] || variables.isApplied
    messageExpression: >-
      'lock ' + object.metadata.name + ' still has spec.idleSeconds from its creation, and is deleted after '
      + string(object.spec.idleSeconds) + ' idle seconds; to make it permanent, run: kubectl patch slock '
      + object.metadata.name + ' -n ' + request.namespace + ' --type merge -p \'{"spec":{"idleSeconds":null}}\''
  - expression: request.kind.kind != 'SlotClaim'
    message: >-
      the priority is lowered to {{ $priorityMax }}, the maximum on this cluster. Give other requests a lower priority instead,
      or ask a cluster administrator to raise the chart value controller.maxPriority
---
{{ include "sluice.binding" (list . "limit-hint" "Warn") }}
{{- end }}
