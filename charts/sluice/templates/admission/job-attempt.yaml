{{- if hasPrefix "v1" (include "sluice.mutates" .) }}
# Handles user updates to Jobs that request slots as a whole.
#
# 1. Applying a manifest with `suspend: false`, as Helm and Argo CD do, leaves a waiting Job suspended. To start it
#    without its slots, a user with the "bypass" verb removes the sluice.dev/managed label in the same write.
# 2. Reapplying a manifest with `suspend: true` does not suspend a Job that has its slots.
# 3. Kubernetes copies the template's labels to a Job that has none, and the Job's label selects the worker. A copy that can
#    select one therefore follows a new value in the template. No label is ever removed.
# 4. Editing the request or a label, also of the pod template, raises the attempt, as the "attempt" policy does for pods.
# 5. A manifest with `labels: null` removes the sluice.dev/managed label, so the label is restored after an apply.
{{ include "sluice.mutatingHeader" (list . "job-attempt" "MutatingAdmissionPolicy") }}
spec:
  failurePolicy: Fail
  # The mutation is computed from oldObject, so it is idempotent.
  reinvocationPolicy: IfNeeded
  matchConstraints:
    {{- include "sluice.matchAll" . | nindent 4 }}
    resourceRules:
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [jobs]
      scope: "*"
  matchConditions:
  {{- include "sluice.served" . | nindent 2 }}
  # The cheap check first: most Jobs do not use Sluice.
  - name: still-labelled
    expression: >-
      object.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
      || {{ include "sluice.applyDropsLabel" . }}
  - name: not-the-controller
    expression: request.userInfo.username != {{ include "sluice.controllerUser" . | squote }}
  {{- $hasGrant := "('sluice.dev/granted' in object.metadata.?annotations.orValue({}))" }}
  {{- $isBeingFailed := "(object.metadata.?annotations[?'sluice.dev/attempt'].orValue('') == 'timed-out' && object.spec.?parallelism.orValue(1) == 0)" }}
  # Skips writes in which a controller with a different user name starts the Job with its grant record, or fails it.
  - name: not-started-by-a-controller
    expression: >-
      {{ include "sluice.job.reappliesSuspend" . }}
      || (!{{ $hasGrant }}
        && !{{ $isBeingFailed }})
  - name: waits-or-reapplies-suspend
    expression: >-
      {{ include "sluice.job.waits" "oldObject" }}
      || {{ include "sluice.job.reappliesSuspend" . }}
  - name: resumed-or-edited
    expression: >-
      {{ include "sluice.job.reappliesSuspend" . }}
      || !object.spec.?suspend.orValue(false)
      || object.metadata.?labels.orValue({}) != oldObject.metadata.?labels.orValue({})
      || object.spec.template.?metadata.?labels.orValue({}) != oldObject.spec.template.?metadata.?labels.orValue({})
      || [{{ include "sluice.keys.grantInputs" . }}].exists(k,
           object.metadata.?annotations[k] != oldObject.metadata.?annotations[k])
  variables:
  - name: wasSuspended
    expression: oldObject.spec.?suspend.orValue(false)
  - name: labels
    expression: object.metadata.?labels.orValue({})
  - name: oldLabels
    expression: oldObject.metadata.?labels.orValue({})
  - name: podLabels
    expression: object.spec.template.?metadata.?labels.orValue({})
  - name: oldPodLabels
    expression: oldObject.spec.template.?metadata.?labels.orValue({})
  # The labels that have the template's previous value, before and after the edit.
  - name: staleLabels
    expression: >-
      variables.oldPodLabels.filter(k, variables.wasSuspended && k != 'sluice.dev/managed'
        && k in variables.podLabels && variables.podLabels[k] != variables.oldPodLabels[k]
        && variables.oldLabels[?k] == variables.oldPodLabels[?k] && variables.labels[?k] == variables.oldLabels[?k])
  # The JSON of the Job's own metadata, in the manifest that was last applied client-side. Its keys are sorted.
  - name: appliedMetadata
    expression: >-
      object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('').split('"spec":{', 2)[0]
  {{- $requestsLimit := "['sluice.dev/slots', 'sluice.dev/rate-limits'].exists(key, key in object.metadata.?annotations.orValue({}))" }}
  {{- $isFromHelm := "('meta.helm.sh/release-name' in object.metadata.annotations)" }}
  {{- $isInLastApplied := `variables.appliedMetadata.contains('"' + k + '":"' + variables.labels[k] + '"')` }}
  {{- $isAppliedServerSide := "dyn(object.metadata).?managedFields.orValue([]).exists(m, m.?operation.orValue('') == 'Apply' && m.?fieldsV1[?'f:metadata'][?'f:labels'][?('f:' + k)].hasValue())" }}
  # The stale labels that can select a worker, and that Kubernetes copied. A family can use any label, but a lock has no
  # workers. A label that the manifest sets on the Job is no copy. Helm labels every Job of a release, so Kubernetes copies
  # nothing to those.
  - name: staleCopies
    expression: >-
      variables.staleLabels.filter(k, k == 'sluice.dev/worker'
        || ({{ $requestsLimit }}
          && !{{ $isFromHelm }}
          && !{{ $isInLastApplied }}
          && !{{ $isAppliedServerSide }}))
  - name: edited
    expression: >-
      variables.wasSuspended && ({{ include "sluice.editsLabels" . }}
      || variables.podLabels != variables.oldPodLabels
      || [{{ include "sluice.keys.grantInputs" . }}].exists(k,
           object.metadata.?annotations[k] != oldObject.metadata.?annotations[k]))
  - name: attempt
    expression: oldObject.metadata.?annotations['sluice.dev/attempt'].orValue('0')
  mutations:
  # 1 and 2: restores spec.suspend.
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        object.spec.?suspend.orValue(false) == variables.wasSuspended ? []
        : [JSONPatch{op: 'add', path: '/spec/suspend', value: variables.wasSuspended}]
  # 3: updates the copies of the template's labels.
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        variables.staleCopies.map(k,
          JSONPatch{op: 'add', path: '/metadata/labels/' + jsonpatch.escapeKey(k), value: variables.podLabels[k]})
  # 4: raises the attempt, unless it is "timed-out", which is final.
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        !variables.edited || !variables.attempt.matches('^[0-9]{1,9}$') ? [] :
        [has(object.metadata.annotations)
          ? JSONPatch{op: 'add', path: '/metadata/annotations/sluice.dev~1attempt', value: string(int(variables.attempt) + 1)}
          : JSONPatch{op: 'add', path: '/metadata/annotations', value: {'sluice.dev/attempt': string(int(variables.attempt) + 1)}}]
  # 5: restores the sluice.dev/managed label.
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        variables.labels[?'sluice.dev/managed'].orValue('') == 'true' ? [] :
        [has(object.metadata.labels)
          ? JSONPatch{op: 'add', path: '/metadata/labels/sluice.dev~1managed', value: 'true'}
          : JSONPatch{op: 'add', path: '/metadata/labels', value: {'sluice.dev/managed': 'true'}}]
---
{{ include "sluice.binding" (list . "job-attempt" "Mutate") }}
{{- end }}
