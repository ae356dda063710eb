{{- if hasPrefix "v1" (include "sluice.mutates" .) }}
{{- /* The webhook has a separate entry for each rule. */}}
{{- $rules := empty .ForWebhook | ternary (include "sluice.rules" . | fromJsonArray) list }}
# Adds the scheduling gate and label to every pod that requests slots or locks. The policy runs inside the API server,
# so it works while no controller is running. (Clusters without mutating policies use webhook.yaml, which reuses these
# rules and conditions.) A pod with spec.nodeName cannot have a gate, and the "request" policy denies it. Mirror pods
# are skipped, because their static pods are already running.
#
# A copy of a pod (`kubectl get -o yaml | kubectl replace --force -f -`, `kubectl debug --copy-to`, a restored backup)
# carries the grant record of the original. That record does not apply to the new pod, so it is removed, along with the
# original's tokens, slot names and node name. The new pod then waits like any other.
#
# The scheduler withholds a whole scheduling group while any member is gated, so a Job with more pods than slots would
# never run. A gated pod therefore leaves the group that Kubernetes gives every Job. See "job-group" for other groups.
#
# With a grace period of 0, every deletion removes the pod before its kubelet has stopped it, as a force deletion does.
# The period is therefore raised to 1 in the pods of Kubernetes' own workloads. It is immutable, so a user or an operator
# could not apply the manifest of any other pod again.
#
# A pod with a misspelt annotation key gets the label but no gate, so that the controller observes it and emits an event.
# The webhook is not called for such a pod, because the pod would be denied while no controller is running.
{{ include "sluice.mutatingHeader" (list . "gate" "MutatingAdmissionPolicy") }}
spec:
  failurePolicy: Fail
  # Runs again if a later policy or webhook modifies a pod that this policy gated, but not for a pod that only gets its
  # annotation later. The "request" policy denies such a pod, and points to admission.podRules.
  reinvocationPolicy: IfNeeded
  matchConstraints:
    {{- include "sluice.matchAll" . | nindent 4 }}
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [CREATE]
      resources: [pods]
      scope: "*"
  matchConditions:
  # A single condition with the cheap checks first: the API server evaluates every condition, but short-circuits within
  # each. It matches a pod with Sluice's annotations or finalizer, or one that a pod rule may select. "canWait" accepts
  # copies: only Sluice sets the label, so a new pod with both the label and a node name is a copy.
  - name: concerns-sluice
    expression: >-
      (({{ include "sluice.hasSimilar" "object.metadata.annotations" }}
        || {{ include "sluice.hasOurs" "object.metadata.finalizers" }})
      && {{ include "sluice.serves" . }}
      && ([{{ include "sluice.keys.resources" . }}].exists(k, k in object.metadata.?annotations.orValue({}))
        || object.metadata.?annotations.orValue({}).exists(k, {{ include "sluice.isControllerKey" "k" }})
        {{- if not .ForWebhook }}
        || object.metadata.?annotations.orValue({}).exists(k, {{ include "sluice.isUnknownKey" "k" }})
        {{- end }}
        || 'sluice.dev/confirm-end' in object.metadata.?finalizers.orValue([]))
      && !('kubernetes.io/config.mirror' in object.metadata.?annotations.orValue({}))
      && {{ include "sluice.canWait" . }})
      {{- with $rules }}
      || ((false {{- range . }} || {{ include "sluice.rules.mayMatch" . }}{{ end }})
      && {{ include "sluice.serves" $ }}
      && {{ include "sluice.rules.notExempt" $ }})
      {{- end }}
  variables:
  - name: annotations
    expression: object.metadata.?annotations.orValue({})
  - name: requestsSlots
    expression: >-
      [{{ include "sluice.keys.resources" . }}].exists(k, k in variables.annotations)
  - name: copiedGrantKeys
    expression: >-
      variables.annotations.filter(k, {{ include "sluice.isControllerKey" "k" }})
  - name: finalizers
    expression: object.metadata.?finalizers.orValue([])
  {{- if $rules }}
  {{- include "sluice.rules.variables" . | nindent 2 }}
  # With rules, the condition also admits pods with spec.nodeName. They keep their node, and must not get the label, or a
  # reinvocation would treat them as copies.
  - name: canWait
    expression: >-
      {{ include "sluice.canWait" . }}
  {{- end }}
  # JSON patches, because an apply configuration cannot remove fields, and some servers reject it for pods with
  # duplicate list keys.
  mutations:
  {{- if $rules }}
  # Appends the entries of the pod rules.
  {{- include "sluice.rules.mutation" . | nindent 2 }}
  {{- end }}
  # Removes the grant record, finalizer and node name of a copy, and the implicit scheduling group.
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        variables.copiedGrantKeys.map(k, JSONPatch{op: 'remove', path: '/metadata/annotations/' + jsonpatch.escapeKey(k)})
        + ('sluice.dev/confirm-end' in variables.finalizers
           ? [JSONPatch{op: 'replace', path: '/metadata/finalizers',
                value: variables.finalizers.filter(f, f != 'sluice.dev/confirm-end')}]
           : [])
        + (variables.requestsSlots && object.spec.?nodeName.orValue('') != ''{{ if $rules }} && variables.canWait{{ end }}
           ? [JSONPatch{op: 'remove', path: '/spec/nodeName'}]
           : [])
        + (variables.requestsSlots && {{ include "sluice.pod.hasImplicitGroup" . }}
           ? [JSONPatch{op: 'remove', path: '/spec/schedulingGroup'}]
           : [])
  # Adds the label. If the pod has a request, adds the gate and raises a grace period of 0.
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        {{- if $rules }}
        !variables.canWait ? [] :
        {{- end }}
        (!variables.requestsSlots && !variables.annotations.exists(k, {{ include "sluice.isUnknownKey" "k" }}) ? []
         : has(object.metadata.labels)
         ? [JSONPatch{op: 'add', path: '/metadata/labels/' + jsonpatch.escapeKey('sluice.dev/managed'), value: 'true'}]
         : [JSONPatch{op: 'add', path: '/metadata/labels', value: {'sluice.dev/managed': 'true'}}])
        + (!variables.requestsSlots ? []
           : !has(object.spec.schedulingGates)
           ? [JSONPatch{op: 'add', path: '/spec/schedulingGates', value: [{'name': 'sluice.dev/slots'}]}]
           : object.spec.schedulingGates.exists(g, g.name == 'sluice.dev/slots') ? []
           : [JSONPatch{op: 'add', path: '/spec/schedulingGates/-', value: {'name': 'sluice.dev/slots'}}])
        + (variables.requestsSlots && object.spec.?terminationGracePeriodSeconds.orValue(1) == 0
           && {{ include "sluice.hasWorkloadController" "object" | indent 3 | trim }}
           ? [JSONPatch{op: 'add', path: '/spec/terminationGracePeriodSeconds', value: 1}]
           : [])
---
{{ include "sluice.binding" (list . "gate" "Mutate") }}
{{- end }}
