{{- if hasPrefix "v1" (include "sluice.mutates" .) }}
# Suspends and labels every new Job that requests slots or locks as a whole, so that its pods are created only after the
# grant.
#
# A copy of a Job carries the grant record of the original. That record does not apply to the new Job, so it is removed.
#
# Sets podReplacementPolicy to Failed, because by default Kubernetes replaces a pod while it is still terminating, and
# both pods would use the same slots. The API server applies its default before admission, so an explicit
# TerminatingOrFailed is overridden too. The field is mutable: an update that resets it, or that adds a whole-Job
# request, gets this mutation and no other.
{{ include "sluice.mutatingHeader" (list . "job-gate" "MutatingAdmissionPolicy") }}
spec:
  failurePolicy: Fail
  reinvocationPolicy: IfNeeded
  matchConstraints:
    {{- include "sluice.matchAll" . | nindent 4 }}
    resourceRules:
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [jobs]
      scope: "*"
  matchConditions:
  {{- include "sluice.served" . | nindent 2 }}
  # Skips Jobs whose request Sluice ignores, such as Kueue's, which the webhook would deny while no controller is running.
  - name: concerns-sluice
    expression: >-
      {{ include "sluice.job.requestsSlots" "object" }}
      || [{{ include "sluice.keys.jobController" . }}].exists(k, k in object.metadata.?annotations.orValue({}))
  - name: created-or-replaces-stopping-pods
    expression: >-
      request.operation == 'CREATE'
      || (object.spec.?podReplacementPolicy.orValue('') != 'Failed'
        && request.userInfo.username != {{ include "sluice.controllerUser" . | squote }}
        && {{ include "sluice.job.managed" "object" }}
        && (oldObject.spec.?podReplacementPolicy.orValue('') == 'Failed' || !{{ include "sluice.job.managed" "oldObject" }}))
  variables:
  - name: creates
    expression: request.operation == 'CREATE'
  - name: annotations
    expression: object.metadata.?annotations.orValue({})
  - name: requestsSlots
    expression: >-
      {{ include "sluice.job.requestsSlots" "object" }}
  mutations:
  # Removes the grant record from a copy.
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        [{{ include "sluice.keys.jobController" . }}].filter(k, variables.creates && k in variables.annotations)
          .map(k, JSONPatch{op: 'remove', path: '/metadata/annotations/' + jsonpatch.escapeKey(k)})
  # Labels and suspends a new Job.
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        !variables.creates || !variables.requestsSlots ? [] :
        [has(object.metadata.labels)
         ? JSONPatch{op: 'add', path: '/metadata/labels/' + jsonpatch.escapeKey('sluice.dev/managed'), value: 'true'}
         : JSONPatch{op: 'add', path: '/metadata/labels', value: {'sluice.dev/managed': 'true'}},
         JSONPatch{op: 'add', path: '/spec/suspend', value: true}]
  # Sets podReplacementPolicy.
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        !variables.requestsSlots ? [] : [JSONPatch{op: 'add', path: '/spec/podReplacementPolicy', value: 'Failed'}]
---
{{ include "sluice.binding" (list . "job-gate" "Mutate") }}
{{- end }}
