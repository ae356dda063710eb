{{- if .Values.admission.guards }}
# Only the controller and users with the "bypass" verb on concurrencylimits.sluice.dev can change Sluice's state on a
# Job that requests slots as a whole. Other users can edit the request of a waiting Job, but cannot start it. No user can
# start a Job that the controller is failing, or let one run more pods than its slots are for.
#
# The match conditions inspect oldObject, because a user could remove the label first.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-job-guard
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    {{- include "sluice.matchAll" . | nindent 4 }}
    resourceRules:
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [jobs, jobs/status]
      scope: "*"
  matchConditions:
  {{- include "sluice.served" . | nindent 2 }}
  - name: was-managed
    expression: >-
      oldObject.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
      || 'sluice.dev/granted' in object.metadata.?annotations.orValue({})
  - name: not-the-controller
    expression: request.userInfo.username != {{ include "sluice.controllerUser" . | squote }}
  # A granted Job keeps its slots if its request is removed.
  - name: requested-as-a-whole
    expression: >-
      'sluice.dev/granted' in oldObject.metadata.?annotations.orValue({})
      || {{ include "sluice.job.requestsSlots" "oldObject" }}
  variables:
  - name: annotations
    expression: object.metadata.?annotations.orValue({})
  - name: oldAnnotations
    expression: oldObject.metadata.?annotations.orValue({})
  - name: wasWaiting
    expression: >-
      {{ include "sluice.job.waits" "oldObject" }}
  - name: isStatus
    expression: request.?subResource.orValue('') == 'status'
  - name: labels
    expression: object.metadata.?labels.orValue({})
  - name: oldLabels
    expression: oldObject.metadata.?labels.orValue({})
  - name: podLabels
    expression: object.spec.template.?metadata.?labels.orValue({})
  - name: oldPodLabels
    expression: oldObject.spec.template.?metadata.?labels.orValue({})
  - name: keepsRequest
    expression: >-
      [{{ include "sluice.keys.grantInputs" . }}].all(k, variables.annotations[?k] == variables.oldAnnotations[?k])
  - name: keepsGrant
    expression: variables.annotations[?'sluice.dev/granted'] == variables.oldAnnotations[?'sluice.dev/granted']
  - name: keepsAttempt
    expression: variables.annotations[?'sluice.dev/attempt'] == variables.oldAnnotations[?'sluice.dev/attempt']
  - name: edited
    expression: variables.labels != variables.oldLabels || variables.podLabels != variables.oldPodLabels || !variables.keepsRequest
  # Whether the write at most adds labels, none of which is ours.
  - name: onlyAddsLabels
    expression: >-
      variables.keepsRequest
      && variables.oldLabels.all(k, variables.labels[?k] == variables.oldLabels[?k])
      && variables.oldPodLabels.all(k, variables.podLabels[?k] == variables.oldPodLabels[?k])
      && variables.labels.all(k, !k.startsWith('sluice.dev/') || k in variables.oldLabels)
  - name: oldAttempt
    expression: variables.oldAnnotations[?'sluice.dev/attempt'].orValue('0')
  - name: canRaise
    expression: variables.oldAttempt.matches('^[0-9]{1,9}$')
  # Whether the attempt rose by one, as the "job-attempt" policy does on every edit.
  - name: raised
    expression: >-
      variables.canRaise && variables.annotations[?'sluice.dev/attempt'].orValue('0') == string(int(variables.oldAttempt) + 1)
  - name: raisedForEdit
    expression: variables.wasWaiting && variables.edited && variables.raised && !variables.isStatus
  - name: setsGrant
    expression: "'sluice.dev/granted' in variables.annotations && !variables.keepsGrant"
  # An adopted Job has no grant record, so its annotations define what it holds.
  - name: wasAdopted
    expression: "!variables.wasWaiting && !('sluice.dev/granted' in variables.oldAnnotations)"
  # The controller resumes a timed-out or superseded Job with parallelism 0 and a deadline of one second, so that it fails
  # without creating a pod. Once it has finished, no edit can start it.
  - name: isBeingFailed
    expression: >-
      variables.oldAttempt == 'timed-out' && oldObject.spec.?parallelism.orValue(1) == 0 && !oldObject.spec.?suspend.orValue(false)
      && !{{ include "sluice.job.hasFinished" "oldObject" }}
  - name: keepsManagedLabel
    expression: variables.labels[?'sluice.dev/managed'].orValue('') == variables.oldLabels[?'sluice.dev/managed'].orValue('')
  # Without the attempt or the label, this policy would not recognise the Job in the next write.
  - name: keepsFailing
    expression: >-
      object.spec.?parallelism.orValue(1) == 0 && !object.spec.?suspend.orValue(false)
      && object.spec.?activeDeadlineSeconds == oldObject.spec.?activeDeadlineSeconds
      && variables.keepsAttempt && variables.keepsManagedLabel
  - name: parallelPods
    expression: >-
      {{ include "sluice.job.parallelPods" "object.spec" }}
  - name: addsPods
    expression: >-
      {{ include "sluice.job.addsPods" . }}
  - name: counts
    expression: >-
      {{ include "sluice.job.counts" "variables.annotations" }}
  - name: oldCounts
    expression: >-
      {{ include "sluice.job.counts" "variables.oldAnnotations" }}
  {{- $record := "variables.oldAnnotations[?'sluice.dev/granted'].orValue('')" }}
  # The record has no counts for locks and rates.
  - name: grantedCounts
    expression: >-
      {{ include "sluice.job.recorded" (list "slots" $record) }}
  # The most pods that the grant record allows, if it has a limit. A Job that was granted without pods gets one slot per pod.
  - name: grantedPods
    expression: >-
      variables.grantedCounts.size() == 0 ? []
      : {{ include "sluice.job.recorded" (list "parallelPods" $record) }}
        .map(pods, pods == 0 ? variables.grantedCounts.min() : pods)
  - name: bypasses
    expression: >-
      {{ include "sluice.bypasses" . }}
  validations:
  # An exported manifest contains its original's grant record, so "bypass" is no exemption. A controller that runs under
  # another user name is recognised by its field manager. Ansible, Terraform and Velero send none.
  - expression: >-
      !variables.setsGrant || request.?options.?fieldManager.orValue('') == 'sluice' || !variables.bypasses
    message: >-
      a manifest cannot set the annotation sluice.dev/granted, which records the slots of another Job; remove
      sluice.dev/granted and sluice.dev/attempt from the exported manifest
    reason: Forbidden
  - expression: >-
      (variables.keepsGrant && (variables.keepsAttempt || variables.raisedForEdit)) || variables.bypasses
    message: >-
      only the Sluice controller may change the annotations sluice.dev/granted and sluice.dev/attempt of a Job
    reason: Forbidden
  - expression: variables.keepsManagedLabel || variables.bypasses
    message: only the Sluice controller may change the label sluice.dev/managed of a Job that requests slots
    reason: Forbidden
  - expression: "!variables.wasAdopted || variables.keepsRequest || variables.bypasses"
    message: the request of a Job cannot change while the Job is running; create a new Job
    reason: Forbidden
  - expression: "!variables.wasWaiting || object.spec.?suspend.orValue(false) || variables.bypasses"
    message: >-
      this Job is waiting for slots, and the Sluice controller will start it once they are granted. Starting it without
      them requires the "bypass" verb on concurrencylimits.sluice.dev
    reason: Forbidden
  - expression: >-
      !variables.wasWaiting || variables.bypasses
      || {{ include "sluice.job.requestsSlots" "object" }}
    message: >-
      this Job is waiting for slots as a whole, and after this edit nothing would start it: the edit removes its
      request, adds a request to its pod template, or hands it to another controller. Delete the Job and create it again
    reason: Forbidden
  {{- if include "sluice.mutates" . }}
  # As in the "guard" policy, adding a label does not require raising the attempt.
  - expression: >-
      !variables.wasWaiting || !variables.edited || variables.raised || !variables.canRaise || variables.onlyAddsLabels
      || variables.bypasses
    message: >-
      an edit to the request or labels of a waiting Job must raise its annotation sluice.dev/attempt by one. The
      "job-attempt" policy normally does this, but this edit was made by a later webhook or through jobs/status
    reason: Forbidden
  {{- end }}
  # GitOps controllers have "bypass" and restore their manifest immediately, so that verb is no exemption.
  - expression: "!variables.isBeingFailed || variables.keepsFailing"
    message: >-
      Sluice is failing this Job, because it timed out waiting for slots or was superseded. Retry this write once the Job
      has failed; to run the work, create a new Job
    reason: Forbidden
  # Pods can share a slot, so a write that also requests more slots is as valid as a new Job.
  - expression: >-
      !variables.addsPods || !variables.wasWaiting || variables.counts.all(count, count >= variables.parallelPods)
      || variables.counts.sum() > variables.oldCounts.sum()
    message: >-
      this Job is waiting for fewer slots than it would run pods in parallel, which would exceed the limit. Raise the count in
      sluice.dev/slots in the same write; for a Job that scales, put the annotation in spec.template.metadata.annotations
    reason: Forbidden
  - expression: >-
      !variables.addsPods || (variables.grantedPods.all(pods, pods >= variables.parallelPods)
        && (!{{ include "sluice.job.outgrowsOldGrant" . }}
          || {{ include "sluice.mistakes.isOwnedOrRestored" . }}))
    message: >-
      {{- include "sluice.job.outgrowsSlotsMessage" . | nindent 6 }}
    reason: Forbidden
---
{{ include "sluice.binding" (list . "job-guard" "Deny") }}
{{- end }}
