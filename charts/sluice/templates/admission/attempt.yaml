{{- /* CEL: the write edits the request, and the attempt is a number. */}}
{{- define "sluice.attempt.raises" -}}
(oldObject.metadata.?annotations['sluice.dev/attempt'].orValue('0').matches('^[0-9]{1,9}$')
        && ({{ include "sluice.editsLabels" . }}
          || [{{ include "sluice.keys.grantInputs" . }}].exists(k,
               object.metadata.?annotations[k] != oldObject.metadata.?annotations[k])))
{{- end -}}
{{- $isGated := "object.spec.?schedulingGates.orValue([]).exists(g, g.name == 'sluice.dev/slots')" }}
{{- $raises := include "sluice.attempt.raises" . }}
{{- if hasPrefix "v1" (include "sluice.mutates" .) }}
# Raises the attempt of a waiting pod in the same write that edits its request, which invalidates every earlier grant to
# the pod. This prevents an ABA problem: a request that is changed and changed back while its limit is recreated could
# otherwise start with slots that it no longer holds.
#
# Any label change counts as an edit, because a family can read the worker name from any label (`perWorker.podLabel`).
# Raising the attempt is always safe: the controller just evaluates the pod again. "timed-out" is final and is not
# changed.
#
# `kubectl replace` with the manifest of a waiting pod, or Replace=true in Argo CD, removes the gate, because the
# manifest does not contain it. Administrators can remove gates, so the pod would start without its slots. Such a write
# also removes the sluice.dev/managed label, which a deliberate ungating keeps. In that case this policy restores the
# gate and the label. It also restores either one if an apply removes it, as `schedulingGates: null` or `labels: null` does.
{{ include "sluice.mutatingHeader" (list . "attempt" "MutatingAdmissionPolicy") }}
spec:
  failurePolicy: Fail
  # The mutation is computed from oldObject, so it is idempotent. It does not cover an edit by a later webhook; the
  # "guard" policy denies that edit, because the attempt was not raised.
  reinvocationPolicy: IfNeeded
  matchConstraints:
    {{- include "sluice.labelled" . | nindent 4 }}
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [pods]
      scope: "*"
  matchConditions:
  {{- include "sluice.served" . | nindent 2 }}
  - name: not-the-controller
    expression: request.userInfo.username != {{ include "sluice.controllerUser" . | squote }}
  - name: still-gated
    expression: >-
      oldObject.spec.?schedulingGates.orValue([]).exists(g, g.name == 'sluice.dev/slots')
      && ({{ $isGated }}
        || (!('sluice.dev/managed' in object.metadata.?labels.orValue({}))
          && [{{ include "sluice.keys.resources" . }}].exists(k, k in object.metadata.?annotations.orValue({})))
        || {{ include "sluice.applies" . }})
  - name: edited-or-replaced
    expression: >-
      !{{ $isGated }}
      || {{ include "sluice.applyDropsLabel" . }}
      || {{ $raises }}
  variables:
  - name: replaced
    expression: "!{{ $isGated }}"
  - name: raises
    expression: >-
      {{ $raises }}
  - name: next
    expression: string(int(oldObject.metadata.?annotations['sluice.dev/attempt'].orValue('0')) + 1)
  mutations:
  # A JSON patch, because Kubernetes 1.34 cannot merge an apply configuration into a pod with duplicate ports or
  # variables.
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        !variables.raises ? [] :
        [has(object.metadata.annotations)
          ? JSONPatch{op: 'add', path: '/metadata/annotations/sluice.dev~1attempt', value: variables.next}
          : JSONPatch{op: 'add', path: '/metadata/annotations', value: {'sluice.dev/attempt': variables.next}}]
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        (!variables.replaced && !{{ include "sluice.applyDropsLabel" . }} ? []
         : has(object.metadata.labels)
         ? [JSONPatch{op: 'add', path: '/metadata/labels/sluice.dev~1managed', value: 'true'}]
         : [JSONPatch{op: 'add', path: '/metadata/labels', value: {'sluice.dev/managed': 'true'}}])
        + (!variables.replaced ? []
           : has(object.spec.schedulingGates)
           ? [JSONPatch{op: 'add', path: '/spec/schedulingGates/-', value: {'name': 'sluice.dev/slots'}}]
           : [JSONPatch{op: 'add', path: '/spec/schedulingGates', value: [{'name': 'sluice.dev/slots'}]}])
---
{{ include "sluice.binding" (list . "attempt" "Mutate") }}
{{- end }}
