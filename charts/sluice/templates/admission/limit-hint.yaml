{{- if .Values.admission.guards }}
# Warns about slot names that have no effect. It denies nothing: a scaled-down limit has unused names too, and must be
# restorable from a backup. An update causes a warning only if it changes a field that the warning is about.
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
  matchConditions:
  # The controller copies all names of a family to each worker's limit, even if the worker has fewer slots.
  - name: named-by-a-user
    expression: >-
      has(object.spec.slotNames)
      && request.userInfo.username != {{ include "sluice.controllerUser" . | squote }}
      && {{ include "sluice.serves" . }}
  variables:
  - name: before
    expression: "request.operation == 'CREATE' ? {} : oldObject.spec"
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
  validations:
  # The CRD turns a null into an empty reason, but in the patch of a later `kubectl apply` it deletes the key.
  - expression: >-
      object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('')
        .find('"pausedNames":[{]("[^"]*":"([^"\\\\]|\\\\.)*",)*"[^"]*":null') == ''
      || request.?options.?fieldManager.orValue('') != 'kubectl-client-side-apply'
    message: >-
      an entry of spec.pausedNames has no value, so applying this manifest to an existing limit resumes the name: give a
      reason, or ""
  - expression: request.?options.?fieldManager.orValue('') != 'kubectl-replace' || variables.unpaused.size() == 0
    messageExpression: >-
      'name ' + variables.unpaused[0] + ' was paused, and is resumed because this manifest omits it: add it to'
      + ' spec.pausedNames, or use kubectl apply, which retains pauses'
  - expression: >-
      object.spec.slots == variables.count
      || object.spec.?perWorker.?overrides.orValue({}).exists(worker, slots, slots == variables.count)
      || (variables.sameNames && variables.before.slots == object.spec.slots)
    messageExpression: >-
      string(variables.count) + (variables.count == 1 ? ' name' : ' names') + ' but ' + string(object.spec.slots)
      + (object.spec.slots == 1 ? ' slot' : ' slots') + ': set spec.slots: ' + string(variables.count)
      + ', or the remaining names are never granted'
  - expression: variables.unlisted.size() == 0
    messageExpression: >-
      'paused name ' + variables.unlisted[0] + ' has no effect, because it is not in spec.slotNames: correct or remove'
      + ' the entry in spec.pausedNames'
---
{{ include "sluice.binding" (list . "limit-hint" "Warn") }}
{{- end }}
