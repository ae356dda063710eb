{{- if .Values.admission.guards }}
# Only the controller and users with the "bypass" verb on concurrencylimits.sluice.dev can change Sluice's state on a
# Job that requests slots as a whole. Other users can edit the request of a waiting Job, but cannot start it.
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
  - name: was-ours
    expression: >-
      oldObject.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
      || 'sluice.dev/granted' in object.metadata.?annotations.orValue({})
  - name: not-the-controller
    expression: request.userInfo.username != {{ include "sluice.controllerUser" . | squote }}
  - name: asked-as-a-whole
    expression: >-
      {{ include "sluice.job.asks" "oldObject" }}
  variables:
  - name: annotations
    expression: object.metadata.?annotations.orValue({})
  - name: oldAnnotations
    expression: oldObject.metadata.?annotations.orValue({})
  - name: waited
    expression: >-
      {{ include "sluice.job.waits" "oldObject" }}
  - name: isStatus
    expression: request.?subResource.orValue('') == 'status'
  - name: edited
    expression: >-
      object.metadata.?labels.orValue({}) != oldObject.metadata.?labels.orValue({})
      || object.spec.template.?metadata.?labels.orValue({}) != oldObject.spec.template.?metadata.?labels.orValue({})
      || [{{ include "sluice.keys.grantInputs" . }}].exists(k,
           variables.annotations[?k] != variables.oldAnnotations[?k])
  - name: oldAttempt
    expression: variables.oldAnnotations[?'sluice.dev/attempt'].orValue('0')
  # Whether the attempt rose by one, as the "job-attempt" policy does on every edit.
  - name: raised
    expression: >-
      variables.oldAttempt.matches('^[0-9]{1,9}$')
      && variables.annotations[?'sluice.dev/attempt'].orValue('0') == string(int(variables.oldAttempt) + 1)
  - name: bypasses
    expression: >-
      {{ include "sluice.bypasses" . }}
  validations:
  # An exported manifest contains its original's grant record, so "bypass" is no exemption. A controller that runs under
  # another user name is recognised by its field manager. Ansible, Terraform and Velero send none.
  - expression: >-
      !('sluice.dev/granted' in variables.annotations)
      || variables.annotations[?'sluice.dev/granted'] == variables.oldAnnotations[?'sluice.dev/granted']
      || request.?options.?fieldManager.orValue('') == 'sluice' || !variables.bypasses
    message: >-
      a manifest cannot set the annotation sluice.dev/granted, which records the slots of another Job; remove
      sluice.dev/granted and sluice.dev/attempt from the exported manifest
    reason: Forbidden
  - expression: >-
      variables.annotations[?'sluice.dev/granted'] == variables.oldAnnotations[?'sluice.dev/granted']
      && (variables.annotations[?'sluice.dev/attempt'] == variables.oldAnnotations[?'sluice.dev/attempt']
        || variables.waited && variables.edited && variables.raised && !variables.isStatus)
      || variables.bypasses
    message: >-
      only the Sluice controller may change the annotations sluice.dev/granted and sluice.dev/attempt of a Job
    reason: Forbidden
  - expression: >-
      object.metadata.?labels[?'sluice.dev/managed'].orValue('') == oldObject.metadata.?labels[?'sluice.dev/managed'].orValue('')
      || variables.bypasses
    message: only the Sluice controller may change the label sluice.dev/managed of a Job that requests slots
    reason: Forbidden
  # An adopted Job has no grant record, so its annotations define what it holds.
  - expression: >-
      variables.waited || 'sluice.dev/granted' in variables.oldAnnotations || !variables.edited
      || [{{ include "sluice.keys.grantInputs" . }}].all(k,
           variables.annotations[?k] == variables.oldAnnotations[?k])
      || variables.bypasses
    message: the request of a Job cannot change while the Job is running; create a new Job
    reason: Forbidden
  - expression: "!variables.waited || object.spec.?suspend.orValue(false) || variables.bypasses"
    message: >-
      this Job is waiting for slots, and the Sluice controller will start it once they are granted. Starting it without
      them requires the "bypass" verb on concurrencylimits.sluice.dev
    reason: Forbidden
  - expression: >-
      !variables.waited || variables.bypasses
      || {{ include "sluice.job.asks" "object" }}
    message: >-
      this Job is waiting for slots as a whole, and after this edit nothing would start it: the edit removes its
      request, adds a request to its pod template, or hands it to another controller. Delete the Job and create it again
    reason: Forbidden
  {{- if include "sluice.mutates" . }}
  # As in the "guard" policy, adding a label does not require raising the attempt.
  - expression: >-
      !variables.waited || !variables.edited || variables.raised || variables.bypasses
      || oldObject.metadata.?labels.orValue({}).all(k, object.metadata.?labels[?k] == oldObject.metadata.?labels[?k])
         && oldObject.spec.template.?metadata.?labels.orValue({}).all(k,
              object.spec.template.?metadata.?labels[?k] == oldObject.spec.template.?metadata.?labels[?k])
         && object.metadata.?labels.orValue({}).all(k, !k.startsWith('sluice.dev/') || k in oldObject.metadata.?labels.orValue({}))
         && [{{ include "sluice.keys.grantInputs" . }}].all(k,
              variables.annotations[?k] == variables.oldAnnotations[?k])
      || !variables.oldAttempt.matches('^[0-9]{1,9}$')
    message: >-
      an edit to the request or labels of a waiting Job must raise its annotation sluice.dev/attempt by one. The
      "job-attempt" policy normally does this, but this edit was made by a later webhook or through jobs/status
    reason: Forbidden
  {{- end }}
  # The controller resumes a timed-out Job with parallelism 0, so that it fails without creating a pod.
  - expression: >-
      variables.oldAttempt != 'timed-out' || oldObject.spec.?parallelism.orValue(1) != 0
      || object.spec.?parallelism.orValue(1) == 0 || variables.bypasses
    message: this Job timed out waiting for slots and is being failed; create a new Job
    reason: Forbidden
---
{{ include "sluice.binding" (list . "job-guard" "Deny") }}
{{- end }}
