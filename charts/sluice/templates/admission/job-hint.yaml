{{- if .Values.admission.guards }}
# Warns about Jobs whose own annotations have no effect, because another controller starts the Job, and when a Job that has its
# slots is suspended, and about a podReplacementPolicy other than Failed. It refuses nothing.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-job-hint
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [jobs]
  matchConditions:
  {{- include "sluice.served" . | nindent 2 }}
  - name: created-or-suspended
    expression: >-
      request.operation == 'CREATE'
      || 'sluice.dev/granted' in oldObject.metadata.?annotations.orValue({})
         && object.spec.?suspend.orValue(false) && !oldObject.spec.?suspend.orValue(false)
  # Where the pod template asks too, the template counts, and all is right.
  - name: asks-outside-its-template
    expression: >-
      [{{ include "sluice.keys.resources" . }}].exists(k, k in object.metadata.?annotations.orValue({}))
      && ![{{ include "sluice.keys.resources" . }}].exists(k, k in object.spec.template.?metadata.?annotations.orValue({}))
  validations:
  - expression: request.operation == 'CREATE'
    message: >-
      this suspends a Job that has its slots: Kubernetes deletes its pods, and the Job keeps the slots until it has ended. If the
      manifest says "suspend: true", remove that line, because Sluice suspends and starts the Job itself
  - expression: "request.operation != 'CREATE' || !('kueue.x-k8s.io/queue-name' in object.metadata.?labels.orValue({}))"
    message: >-
      Kueue starts this Job (label kueue.x-k8s.io/queue-name), so its annotations of sluice.dev have no effect: write them into
      spec.template.metadata.annotations, and each pod waits for its own slots
  - expression: >-
      request.operation != 'CREATE' || !object.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
        && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/')))
    message: >-
      another controller starts this Job, so its annotations of sluice.dev have no effect: write them into
      spec.template.metadata.annotations, and each pod waits for its own slots
  # The policy "job-gate" has overridden the field by now, but the annotation of kubectl still has the manifest.
  - expression: >-
      request.operation != 'CREATE' || !{{ include "sluice.job.asks" "object" }}
      || object.spec.?podReplacementPolicy.orValue('Failed') == 'Failed'
      && !object.metadata.annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('')
        .contains('"podReplacementPolicy":"TerminatingOrFailed"')
    message: >-
      a Job that requests slots as a whole needs "podReplacementPolicy: Failed", or a stopping pod and its replacement would use
      the same slots. {{ if include "sluice.mutates" . }}Sluice has set that value{{ else }}This cluster does not set it{{ end }}; write it into the manifest
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "sluice.fullname" . }}-job-hint
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  policyName: {{ include "sluice.fullname" . }}-job-hint
  validationActions: [Warn]
{{- end }}
