{{- if hasPrefix "v1" (include "sluice.mutates" .) }}
# Puts gate and label on every pod that asks for slots or locks. It runs inside the API server, so it works while no
# controller runs. (Clusters without such policies get webhook.yaml, which takes its rules and conditions from here.) A
# pod with spec.nodeName cannot have a gate, and the policy "request" refuses it. Mirror pods are left out, because their
# static pods already run.
#
# A pod that was exported brings the record of its former grant: `kubectl get -o yaml | kubectl replace --force -f -`,
# `kubectl debug --copy-to`, a backup. The record says nothing about the new pod, so it is removed, with the node on which
# the former one ran. The new pod then asks like any other.
apiVersion: admissionregistration.k8s.io/{{ include "sluice.mutates" . }}
kind: MutatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-gate
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  # Runs again if a later policy or webhook changed a pod that it had gated. It does not run again for a pod that got its
  # annotation only later. A policy that adds the annotation has to add gate and label too, or the policy "request"
  # refuses the pod (examples/force-slots-on-namespace.yaml).
  reinvocationPolicy: IfNeeded
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [CREATE]
      resources: [pods]
  matchConditions:
  # One condition, the cheap part first: the server evaluates all of them, and of one only as much as it needs. At the end: only
  # Sluice writes this label, so a pod that brings it with a node is a copy.
  - name: concerns-sluice
    expression: >-
      ({{ include "sluice.hasOurs" "object.metadata.annotations" }}
        || {{ include "sluice.hasOurs" "object.metadata.finalizers" }})
      && {{ include "sluice.serves" . }}
      && ([{{ include "sluice.keys.resources" . }}, {{ include "sluice.keys.controller" . }}].exists(k, k in object.metadata.?annotations.orValue({}))
        || 'sluice.dev/confirm-end' in object.metadata.?finalizers.orValue([]))
      && !('kubernetes.io/config.mirror' in object.metadata.?annotations.orValue({}))
      && (object.spec.?nodeName.orValue('') == '' || 'sluice.dev/granted' in object.metadata.?annotations.orValue({})
          || object.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true')
  variables:
  - name: annotations
    expression: object.metadata.?annotations.orValue({})
  - name: requests
    expression: >-
      [{{ include "sluice.keys.resources" . }}].exists(k, k in variables.annotations)
  - name: record
    expression: >-
      [{{ include "sluice.keys.controller" . }}]
        .filter(k, k in variables.annotations)
  - name: finalizers
    expression: object.metadata.?finalizers.orValue([])
  # JSON patches: the other kind of patch can remove nothing, and some servers refuse it for pods whose lists name a key twice.
  mutations:
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        variables.record.map(k, JSONPatch{op: 'remove', path: '/metadata/annotations/' + jsonpatch.escapeKey(k)})
        + ('sluice.dev/confirm-end' in variables.finalizers
           ? [JSONPatch{op: 'replace', path: '/metadata/finalizers',
                value: variables.finalizers.filter(f, f != 'sluice.dev/confirm-end')}]
           : [])
        + (variables.requests && object.spec.?nodeName.orValue('') != ''
           ? [JSONPatch{op: 'remove', path: '/spec/nodeName'}]
           : [])
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        !variables.requests ? [] :
        (has(object.metadata.labels)
         ? [JSONPatch{op: 'add', path: '/metadata/labels/' + jsonpatch.escapeKey('sluice.dev/managed'), value: 'true'}]
         : [JSONPatch{op: 'add', path: '/metadata/labels', value: {'sluice.dev/managed': 'true'}}])
        + (!has(object.spec.schedulingGates)
           ? [JSONPatch{op: 'add', path: '/spec/schedulingGates', value: [{'name': 'sluice.dev/slots'}]}]
           : object.spec.schedulingGates.exists(g, g.name == 'sluice.dev/slots') ? []
           : [JSONPatch{op: 'add', path: '/spec/schedulingGates/-', value: {'name': 'sluice.dev/slots'}}])
---
apiVersion: admissionregistration.k8s.io/{{ include "sluice.mutates" . }}
kind: MutatingAdmissionPolicyBinding
metadata:
  name: {{ include "sluice.fullname" . }}-gate
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  policyName: {{ include "sluice.fullname" . }}-gate
{{- end }}
