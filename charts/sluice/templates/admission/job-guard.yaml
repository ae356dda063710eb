{{- if .Values.admission.guards }}
# What Sluice stores on a Job that asks for slots as a whole is changed by the controller, and by holders of the verb "bypass"
# on concurrencylimits.sluice.dev. Users may edit the request of a waiting Job, but cannot start the Job.
#
# The match looks at the object before the change, because a user could remove the label first.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-job-guard
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [jobs, jobs/status]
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
      || [{{ include "sluice.keys.grantInputs" . }}].exists(k,
           variables.annotations[?k] != variables.oldAnnotations[?k])
  - name: oldAttempt
    expression: variables.oldAnnotations[?'sluice.dev/attempt'].orValue('0')
  # By one, as the policy "job-attempt" does for every edit.
  - name: raised
    expression: >-
      variables.oldAttempt.matches('^[0-9]{1,9}$')
      && variables.annotations[?'sluice.dev/attempt'].orValue('0') == string(int(variables.oldAttempt) + 1)
  - name: bypasses
    expression: >-
      {{ include "sluice.bypasses" . }}
  validations:
  - expression: >-
      variables.annotations[?'sluice.dev/granted'] == variables.oldAnnotations[?'sluice.dev/granted']
      && (variables.annotations[?'sluice.dev/attempt'] == variables.oldAnnotations[?'sluice.dev/attempt']
        || variables.waited && variables.edited && variables.raised && !variables.isStatus)
      || variables.bypasses
    message: >-
      only the controller of Sluice may change the annotations sluice.dev/granted and sluice.dev/attempt of a Job
    reason: Forbidden
  - expression: >-
      object.metadata.?labels[?'sluice.dev/managed'].orValue('') == oldObject.metadata.?labels[?'sluice.dev/managed'].orValue('')
      || variables.bypasses
    message: only the controller of Sluice may change the label sluice.dev/managed of a Job that asks for slots
    reason: Forbidden
  # A Job that was adopted has no record: its annotations say what it holds.
  - expression: >-
      variables.waited || 'sluice.dev/granted' in variables.oldAnnotations || !variables.edited
      || [{{ include "sluice.keys.grantInputs" . }}].all(k,
           variables.annotations[?k] == variables.oldAnnotations[?k])
      || variables.bypasses
    message: the request of a Job cannot change while the Job runs; create a new Job
    reason: Forbidden
  - expression: "!variables.waited || object.spec.?suspend.orValue(false) || variables.bypasses"
    message: >-
      this Job waits for its slots, and the controller of Sluice starts it when it has them. To start it without them you need
      the verb "bypass" on concurrencylimits.sluice.dev
    reason: Forbidden
  - expression: >-
      !variables.waited || variables.bypasses
      || {{ include "sluice.job.asks" "object" }}
    message: >-
      this Job waits for its slots as a whole, and after this edit nothing would start it: its annotations are gone, its pod
      template asks too, or another controller is to start it. Delete the Job and create it again
    reason: Forbidden
  {{- if include "sluice.mutates" . }}
  # A label that is only added need not, as in the policy "guard".
  - expression: >-
      !variables.waited || !variables.edited || variables.raised || variables.bypasses
      || oldObject.metadata.?labels.orValue({}).all(k, object.metadata.?labels[?k] == oldObject.metadata.?labels[?k])
         && object.metadata.?labels.orValue({}).all(k, !k.startsWith('sluice.dev/') || k in oldObject.metadata.?labels.orValue({}))
         && [{{ include "sluice.keys.grantInputs" . }}].all(k,
              variables.annotations[?k] == variables.oldAnnotations[?k])
      || !variables.oldAttempt.matches('^[0-9]{1,9}$')
    message: >-
      an edit of the request or the labels of a waiting Job must raise its annotation sluice.dev/attempt by one. Usually the
      policy "job-attempt" does that; this edit was made by a webhook that runs after it, or through jobs/status
    reason: Forbidden
  {{- end }}
  # The controller has resumed it without a pod, so that it fails.
  - expression: >-
      variables.oldAttempt != 'timed-out' || oldObject.spec.?parallelism.orValue(1) != 0
      || object.spec.?parallelism.orValue(1) == 0 || variables.bypasses
    message: this Job has waited as long as it was willing to, and fails now; create a new Job
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "sluice.fullname" . }}-job-guard
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  policyName: {{ include "sluice.fullname" . }}-job-guard
  validationActions: [Deny]
{{- end }}
