{{- if .Values.admission.guards }}
# Validates the annotations of Jobs that request slots as a whole, on creation and on edit, with the same grammar as for
# pods. It also validates the job template of a CronJob, whose Jobs would otherwise be denied one by one. A request in a pod
# template is validated by the "template" policy instead.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-job-request
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    {{- include "sluice.matchAll" . | nindent 4 }}
    resourceRules:
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [jobs, cronjobs]
      scope: "*"
  matchConditions:
  {{- include "sluice.served" . | nindent 2 }}
  - name: requests-as-a-whole
    expression: >-
      request.kind.kind == 'Job' ? {{ include "sluice.job.requestsSlots" "dyn(object)" }}
      : has(dyn(object).spec.jobTemplate.metadata) && {{ include "sluice.job.requestsSlots" "dyn(object).spec.jobTemplate" }}
  - name: not-the-controller
    expression: request.userInfo.username != {{ include "sluice.controllerUser" . | squote }}
  variables:
  - name: isJob
    expression: request.kind.kind == 'Job'
  - name: createsJob
    expression: variables.isJob && request.operation == 'CREATE'
  - name: annotations
    expression: "(variables.isJob ? dyn(object) : dyn(object).spec.jobTemplate).metadata.?annotations.orValue({})"
  - name: before
    expression: >-
      request.operation == 'CREATE' ? {}
      : (variables.isJob ? dyn(oldObject) : dyn(oldObject).spec.jobTemplate).?metadata.?annotations.orValue({})
  {{- include "sluice.grammar.variables" . | nindent 2 }}
  validations:
  - expression: "!variables.createsJob || !dyn(object).spec.?manualSelector.orValue(false)"
    message: >-
      a Job with spec.manualSelector cannot request slots as a whole, because its pods cannot be identified reliably:
      move the annotations to spec.template.metadata
  # Argo CD treats a Job with a Suspended condition as finished, regardless of the condition's status, and Kubernetes
  # keeps the condition when the Job is resumed. Argo CD also runs Helm hooks, which Helm itself waits for correctly.
  {{- $isNoArgoHook := "variables.annotations[?'argocd.argoproj.io/hook'].orValue('Skip') == 'Skip'" }}
  {{- $isHelmHook := "'helm.sh/hook' in variables.annotations" }}
  {{- $isFromArgo := "('argocd.argoproj.io/tracking-id' in variables.annotations || object.metadata.?managedFields.orValue([]).exists(m, m.?manager.orValue('').startsWith('argocd')))" }}
  - expression: >-
      !variables.createsJob || ({{ $isNoArgoHook }}
        && !({{ $isHelmHook }}
          && {{ $isFromArgo }}))
    message: >-
      Argo CD treats a Job that was suspended as finished: it would continue before this hook has run, and may delete it
      while it is running. Move the sluice.dev annotations to spec.template.metadata, so that the Job's pods wait for
      their slots
  {{- include "sluice.grammar.validations" . | nindent 2 }}
  # The "job-guard" policy validates updates of a Job.
  - expression: >-
      (variables.isJob && !variables.createsJob) || !variables.fresh.exists(k, k in [{{ include "sluice.keys.jobController" . }}])
      || (variables.isJob && {{ include "sluice.bypasses" . }})
    message: >-
      only the Sluice controller may write the annotations sluice.dev/granted and sluice.dev/attempt; remove them from
      the manifest
  - expression: >-
      variables.annotations == variables.before
      || {{ include "sluice.grammar.bytes" "variables.annotations" }} <= {{ include "sluice.grammar.bytesMax" . }}
      || {{ include "sluice.grammar.bytes" "variables.annotations" }}
         <= {{ include "sluice.grammar.bytes" "variables.before" }}
    message: >-
      the annotations of this Job exceed {{ include "sluice.grammar.bytesMax" . }} bytes in total, which leaves too
      little space for the Sluice controller's annotations; make them smaller, or move large data to a ConfigMap
  # The mutating policy sets these fields. They are missing only if it is not installed, or if a later policy or webhook
  # added the annotation or changed them.
  - expression: >-
      !variables.createsJob || (object.spec.?suspend.orValue(false)
        && object.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true')
    message: >-
      a Job with the annotation sluice.dev/slots, sluice.dev/locks or sluice.dev/rate-limits must be created with
      "suspend: true" in its spec and the label sluice.dev/managed: "true", or it would run without its slots. This cluster
      does not add them
      {{- if include "sluice.mutates" . }} when another mutating webhook or policy adds the annotation: limit the Job's pods
      with pod rules instead (chart value admission.podRules), or also set both
      {{- else }} automatically: set both in the manifest
      {{- end }}
---
{{ include "sluice.binding" (list . "job-request" "Deny") }}
{{- end }}
