{{- if hasPrefix "v1" (include "sluice.mutates" .) }}
# Pods that hold slots of a limit with releasePolicy: Confirmed have the sluice.dev/confirm-end finalizer, so that they
# cannot disappear before their termination is confirmed. This policy removes the finalizer in the status write in which
# the kubelet reports termination. Such pods can therefore be deleted, and nodes drained, while no controller is
# running. A controller that later finds the pod gone knows that it terminated.
#
# The finalizer stays on a pod that was force-deleted or lost its node, because only the controller can resolve those
# cases. The sluice.dev/confirmed-by annotation shows that the pod's leases were written by a controller that supports
# this policy.
{{ include "sluice.mutatingHeader" (list . "end" "MutatingAdmissionPolicy") }}
spec:
  # A failure here must never block a kubelet's status update. The controller removes the finalizer in that case.
  failurePolicy: Ignore
  reinvocationPolicy: IfNeeded
  matchConstraints:
    {{- include "sluice.labelled" . | nindent 4 }}
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [pods/status]
      scope: "*"
  matchConditions:
  {{- include "sluice.served" . | nindent 2 }}
  - name: needs-confirmation
    expression: >-
      'sluice.dev/confirm-end' in object.metadata.?finalizers.orValue([])
      && object.metadata.?annotations[?'sluice.dev/confirmed-by'].orValue('') == 'kubelet'
  # Without the finalizer, the API server would delete a force-deleted pod in this write, and the controller could not
  # observe its final state.
  - name: not-deleted-by-force
    expression: >-
      object.metadata.?deletionGracePeriodSeconds.orValue(1) != 0 || object.spec.?nodeName.orValue('') == ''
  - name: has-terminated
    expression: >-
      {{ include "sluice.podHasEnded" . }}
  mutations:
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        [JSONPatch{op: 'replace', path: '/metadata/finalizers',
          value: object.metadata.finalizers.filter(f, f != 'sluice.dev/confirm-end')}]
---
{{ include "sluice.binding" (list . "end" "Mutate") }}
{{- end }}
