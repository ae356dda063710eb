{{- if hasPrefix "v1" (include "sluice.mutates" .) }}
# Raises the attempt of a waiting pod in the same write that edits its request. That makes every earlier grant of this pod
# void. Otherwise a request that is edited away and back again, while its limit is created anew, could start with slots
# that it no longer has.
#
# Any label counts as an edit, because a family may take its worker from any label (`perWorker.podLabel`). Raising the
# attempt is always harmless: the controller decides about the pod again. "timed-out" is final and stays.
#
# `kubectl replace` with the manifest of a waiting pod, or Replace=true in Argo CD, removes the gate, because the manifest does not
# have it. Administrators may remove gates, so the pod would start without its slots. Such a write also removes our label,
# which a write that is meant to start the pod keeps. So the pod goes on waiting.
apiVersion: admissionregistration.k8s.io/{{ include "sluice.mutates" . }}
kind: MutatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-attempt
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  # Computed from oldObject: running twice changes nothing more. An edit that a later webhook brings in does not come
  # here; the guard refuses it, because the attempt was not raised with it.
  reinvocationPolicy: IfNeeded
  matchConstraints:
    {{- include "sluice.labelled" . | nindent 4 }}
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [pods]
  matchConditions:
  {{- include "sluice.served" . | nindent 2 }}
  - name: not-the-controller
    expression: request.userInfo.username != {{ include "sluice.controllerUser" . | squote }}
  - name: still-gated
    expression: >-
      oldObject.spec.?schedulingGates.orValue([]).exists(g, g.name == 'sluice.dev/slots')
      && (object.spec.?schedulingGates.orValue([]).exists(g, g.name == 'sluice.dev/slots')
        || !('sluice.dev/managed' in object.metadata.?labels.orValue({}))
          && [{{ include "sluice.keys.resources" . }}].exists(k, k in object.metadata.?annotations.orValue({})))
  - name: request-edited
    expression: >-
      object.metadata.?labels.orValue({}) != oldObject.metadata.?labels.orValue({})
      || [{{ include "sluice.keys.grantInputs" . }}].exists(k,
           object.metadata.?annotations[k] != oldObject.metadata.?annotations[k])
  - name: attempt-is-a-number
    expression: oldObject.metadata.?annotations['sluice.dev/attempt'].orValue('0').matches('^[0-9]{1,9}$')
  variables:
  - name: replaced
    expression: "!object.spec.?schedulingGates.orValue([]).exists(g, g.name == 'sluice.dev/slots')"
  - name: next
    expression: string(int(oldObject.metadata.?annotations['sluice.dev/attempt'].orValue('0')) + 1)
  mutations:
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        !variables.replaced ? [] :
        [has(object.metadata.labels)
          ? JSONPatch{op: 'add', path: '/metadata/labels/sluice.dev~1managed', value: 'true'}
          : JSONPatch{op: 'add', path: '/metadata/labels', value: {'sluice.dev/managed': 'true'}},
         has(object.spec.schedulingGates)
          ? JSONPatch{op: 'add', path: '/spec/schedulingGates/-', value: {'name': 'sluice.dev/slots'}}
          : JSONPatch{op: 'add', path: '/spec/schedulingGates', value: [{'name': 'sluice.dev/slots'}]}]
  # A JSON patch: Kubernetes 1.34 cannot merge an applied configuration into a pod that names a port or a variable twice.
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        [has(object.metadata.annotations)
          ? JSONPatch{op: 'add', path: '/metadata/annotations/sluice.dev~1attempt', value: variables.next}
          : JSONPatch{op: 'add', path: '/metadata/annotations', value: {'sluice.dev/attempt': variables.next}}]
---
apiVersion: admissionregistration.k8s.io/{{ include "sluice.mutates" . }}
kind: MutatingAdmissionPolicyBinding
metadata:
  name: {{ include "sluice.fullname" . }}-attempt
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  policyName: {{ include "sluice.fullname" . }}-attempt
{{- end }}
