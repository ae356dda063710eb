{{- $isSuspended := "(object.spec.?suspend.orValue(false) && !oldObject.spec.?suspend.orValue(false))" }}
{{- $isEdited := printf "[%s].exists(k, object.metadata.?annotations[?k].orValue('') != oldObject.metadata.?annotations[?k].orValue(''))" (include "sluice.keys.request" .) }}
{{- $isMoved := "object.spec.template.?metadata.?labels[?'sluice.dev/worker'] != oldObject.spec.template.?metadata.?labels[?'sluice.dev/worker']" }}
{{- $isRelabelled := "object.spec.template.?metadata.?labels.orValue({}) != oldObject.spec.template.?metadata.?labels.orValue({})" }}
{{- $dropsRequest := printf "(request.operation == 'UPDATE' && %s && !%s)" (include "sluice.job.waits" "oldObject") (include "sluice.job.requestsSlots" "object") }}
{{- $priority := "object.metadata.?annotations[?'sluice.dev/priority']" }}
{{- $isReprioritised := printf "%s != oldObject.metadata.?annotations[?'sluice.dev/priority']" $priority }}
{{- $isGranted := "'sluice.dev/granted' in oldObject.metadata.?annotations.orValue({})" }}
{{- $ownWorker := "object.metadata.?labels[?'sluice.dev/worker']" }}
{{- if .Values.admission.guards }}
# Warns when a Job's annotations have no effect because another controller starts the Job, when they are added after its
# creation, when a Job that has its slots is edited, moved, scaled or suspended, when a Job's label overrides an edit of its
# template's, when an edit removes the request of a waiting Job or raises its priority above the maximum, when
# podReplacementPolicy is not Failed, and when managedBy or a gang's minCount weakens a guarantee. It denies nothing.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-job-hint
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    {{- include "sluice.matchAll" . | nindent 4 }}
    resourceRules:
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [jobs]
      scope: "*"
  matchConditions:
  {{- include "sluice.served" . | nindent 2 }}
  - name: created-annotated-or-suspended
    expression: >-
      request.operation == 'CREATE'
      || ![{{ include "sluice.keys.resources" . }}].exists(k, k in oldObject.metadata.?annotations.orValue({}))
      || {{ $isRelabelled }}
      || {{ $dropsRequest }}
      || {{ $isReprioritised }}
      || ({{ $isGranted }} && ({{ $isSuspended }} || {{ $isEdited }}
        || {{ include "sluice.job.outgrowsOldGrant" . }}))
  # If the pod template also has a request, that one applies, and the "hint" policy compares the two.
  - name: requests-outside-its-template
    expression: >-
      ([{{ include "sluice.keys.resources" . }}].exists(k, k in object.metadata.?annotations.orValue({}))
        && ![{{ include "sluice.keys.resources" . }}].exists(k, k in object.spec.template.?metadata.?annotations.orValue({})))
      || {{ $dropsRequest }}
  variables:
  - name: dropsRequest
    expression: >-
      {{ $dropsRequest }}
  - name: keepsWaiting
    expression: >-
      request.operation == 'UPDATE' && {{ include "sluice.job.waits" "oldObject" }} && !variables.dropsRequest
  # The labels that had one value on the Job and its template, and still have it only on the Job. Any of them can be a
  # family's podLabel. A lock has no workers.
  - name: overridingLabels
    expression: >-
      !variables.keepsWaiting
      || !['sluice.dev/slots', 'sluice.dev/rate-limits'].exists(k, k in object.metadata.annotations) ? [] :
      oldObject.spec.template.?metadata.?labels.orValue({}).filter(k, !(k in ['sluice.dev/worker', 'sluice.dev/managed'])
        && oldObject.metadata.labels[?k] == oldObject.spec.template.metadata.labels[?k]
        && object.metadata.?labels[?k] == oldObject.metadata.labels[?k]
        && object.spec.template.?metadata.?labels[?k] != oldObject.metadata.labels[?k])
  - name: isAnnotatedLate
    expression: >-
      request.operation == 'UPDATE'
      && ![{{ include "sluice.keys.resources" . }}].exists(k, k in oldObject.metadata.?annotations.orValue({}))
  - name: hasSlots
    expression: >-
      request.operation == 'UPDATE' && !variables.isAnnotatedLate && {{ $isGranted }}
  - name: createsExemptJob
    expression: >-
      request.operation == 'CREATE' && {{ include "sluice.hasController" "object" }}
      && {{ include "sluice.mistakes.isExempt" . }}
  - name: priorityMax
    expression: >-
      {{ include "sluice.priorityMax" (list . "object.spec.template.spec") }}
  # The "hint" policy skips the Jobs of a CronJob, and covers all others.
  - name: isPriorityLowered
    expression: >-
      request.operation == 'UPDATE' && {{ $isReprioritised }}
      && object.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false))
      && {{ include "sluice.job.waits" "oldObject" }}
      && !has(object.spec.template.spec.priorityClassName)
      && {{ $priority }}.orValue('').matches('^-?[0-9]{1,10}$')
      && int(object.metadata.annotations['sluice.dev/priority']) > variables.priorityMax
  validations:
  - expression: "!variables.isPriorityLowered"
    messageExpression: >-
      'annotation sluice.dev/priority is lowered to ' + string(variables.priorityMax)
      + ', unless the default PriorityClass is higher: {{ include "sluice.grammar.raisePriority" . }}'
  - expression: >-
      !variables.isAnnotatedLate || ({{ include "sluice.job.managed" "object" }} && object.spec.?suspend.orValue(false))
    message: >-
      sluice.dev annotations cannot make an existing Job wait; they apply only to a Job that is created with them
  - expression: >-
      !variables.hasSlots || !{{ $isEdited }}
    message: >-
      this edit of the sluice.dev annotations has no effect, because the Job already has its slots; it applies only to
      a new Job
  - expression: >-
      !variables.hasSlots || !({{ $isMoved }})
    message: >-
      this Job already has its slots, so it still counts for its previous worker, and its pods can exceed the limit of the new
      one; restore the label sluice.dev/worker, and create a new Job for that worker
  - expression: >-
      !variables.keepsWaiting || !({{ $isMoved }})
      || !{{ $ownWorker }}.hasValue()
      || {{ $ownWorker }} == object.spec.template.?metadata.?labels[?'sluice.dev/worker']
    message: >-
      this Job still counts for the worker in its own label sluice.dev/worker, which overrides that of the pod template;
      change or remove the Job's label too
  - expression: size(variables.overridingLabels) == 0
    messageExpression: >-
      'this edit changes the pod template, but not the Job, in the label ' + variables.overridingLabels.join(', ')
      + '. A per-worker limit with that podLabel would use the value on the Job'
  # The "job-guard" policy denies this edit to users without "bypass". A manual start also resumes the Job.
  - expression: "!variables.dropsRequest || !object.spec.?suspend.orValue(false)"
    message: >-
      this Job no longer requests slots as a whole, so Sluice does not start it, and it stays suspended; set spec.suspend to false, or
      delete the Job and create it again
  - expression: >-
      !variables.hasSlots || !{{ $isSuspended }}
    message: >-
      this suspends a Job that has its slots: Kubernetes deletes its pods, but the Job keeps the slots until it
      finishes. If the manifest contains "suspend: true", remove that line; Sluice suspends and resumes the Job
      automatically
  # The "job-guard" policy denies this edit of other Jobs.
  - expression: >-
      !variables.hasSlots || !{{ include "sluice.job.outgrowsOldGrant" . }}
      || !{{ include "sluice.mistakes.isOwnedOrRestored" . }}
    message: >-
      {{- include "sluice.job.outgrowsSlotsMessage" . | nindent 6 }}
  # The "hint" policy covers a Job without a controller, and the "template" policy denies one that is not exempt.
  - expression: >-
      !variables.createsExemptJob || !('kueue.x-k8s.io/queue-name' in object.metadata.?labels.orValue({}))
    message: >-
      Kueue starts this Job (label kueue.x-k8s.io/queue-name), so its sluice.dev annotations have no effect: move them to
      spec.template.metadata.annotations, so that each pod waits for its own slots
  - expression: >-
      !variables.createsExemptJob || !object.metadata.ownerReferences.exists(o, o.?controller.orValue(false)
        && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/')))
    message: >-
      another controller starts this Job, so its sluice.dev annotations have no effect: move them to
      spec.template.metadata.annotations, so that each pod waits for its own slots
  - expression: >-
      request.operation != 'CREATE' || !{{ include "sluice.job.requestsSlots" "object" }}
      || object.spec.?managedBy.orValue('kubernetes.io/job-controller') == 'kubernetes.io/job-controller'
    message: >-
      another controller runs this Job (spec.managedBy). If its pods run in another cluster, deleting the Job releases
      its slots before they have stopped: let the Job finish, or set settleSeconds of the limit to the time that they need to stop
  # The controller fails a Job by setting its parallelism to 0, which must not be below minCount.
  - expression: >-
      request.operation != 'CREATE' || !{{ include "sluice.job.requestsSlots" "object" }}
      || !dyn(object.spec).?scheduling.?schedulingPolicy.?gang.?minCount.hasValue()
      || (object.metadata.annotations[?'sluice.dev/on-timeout'].orValue('') != 'Fail'
        && !('sluice.dev/only-latest' in object.metadata.annotations))
    message: >-
      Sluice cannot fail a Job whose gang has a minCount, so this Job stays suspended if it times out or is superseded:
      remove minCount, which defaults to the Job's parallelism
  # The "job-gate" policy has already overridden the field, but kubectl's annotation still contains the original
  # manifest.
  - expression: >-
      request.operation != 'CREATE' || !{{ include "sluice.job.requestsSlots" "object" }}
      || (object.spec.?podReplacementPolicy.orValue('Failed') == 'Failed'
        && !object.metadata.annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('')
          .contains('"podReplacementPolicy":"TerminatingOrFailed"'))
    message: >-
      a Job that requests slots as a whole needs "podReplacementPolicy: Failed", or a terminating pod and its replacement would use
      the same slots. {{ if include "sluice.mutates" . }}Sluice has set that value{{ else }}This cluster does not set it{{ end }}; add it to the manifest
---
{{ include "sluice.binding" (list . "job-hint" "Warn") }}
{{- end }}
