{{- $templateAnnotations := "object.spec.template.?metadata.?annotations.orValue({})" }}
{{- $isMarked := printf "%s in %s" (include "sluice.keepGroup" .) $templateAnnotations }}
{{- if hasPrefix "v1" (include "sluice.mutates" .) }}
# Marks the pod template of a Job whose user has chosen a scheduling group, so that the "gate" policy does not remove that
# group from its pods. A pod does not reveal who chose its group. Reading its Job as a parameter instead would evaluate
# the policy once per Job of the namespace, for every new pod.
#
# The mark is outside the prefix sluice.dev/, because earlier versions deny pods with an unknown key there. It is removed
# from a copy of a Job that no longer chooses a group.
{{ include "sluice.mutatingHeader" (list . "job-group" "MutatingAdmissionPolicy") }}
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
  # A template is usually immutable, so an update matches only if it edits the template's annotations anyway. With pod
  # rules, the pods of any Job can be gated.
  - name: mark-is-missing-or-stale
    expression: >-
      ({{ include "sluice.job.choosesGroup" . }}
        ? !({{ $isMarked }})
          {{- if not .Values.admission.podRules }}
          && [{{ include "sluice.keys.resources" . }}].exists(k, k in {{ $templateAnnotations }})
          {{- end }}
          && (request.operation == 'CREATE'
            || {{ $templateAnnotations }} != oldObject.spec.template.?metadata.?annotations.orValue({}))
        : request.operation == 'CREATE' && {{ $isMarked }})
      && {{ include "sluice.serves" . }}
  mutations:
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        [{{ $isMarked }}
          ? JSONPatch{op: 'remove', path: '/spec/template/metadata/annotations/' + jsonpatch.escapeKey({{ include "sluice.keepGroup" . }})}
          : object.spec.template.?metadata.?annotations.hasValue()
          ? JSONPatch{op: 'add', path: '/spec/template/metadata/annotations/' + jsonpatch.escapeKey({{ include "sluice.keepGroup" . }}), value: 'true'}
          : JSONPatch{op: 'add', path: '/spec/template/metadata/annotations', value: { {{- include "sluice.keepGroup" . }}: 'true'}}]
---
{{ include "sluice.binding" (list . "job-group" "Mutate") }}
{{- end }}
