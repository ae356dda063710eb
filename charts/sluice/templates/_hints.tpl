{{/*
The warnings of the "hint" policy. Each template has the variables and the validation of one warning, and
admission/hint.yaml lists them. A warning can read its own variables, and the shared ones in that file.

The policy ignores evaluation errors, so a mistake here silently disables a warning. Check `variables.kind` before you read
a field that only some kinds have, and test each kind.
*/}}

{{/* CEL: the object is a Job or a CronJob. */}}
{{- define "sluice.hint.hasJobSpec" -}}
variables.kind in ['Job', 'CronJob']
{{- end -}}

{{/* CEL: the spec of that Job, or of the CronJob's Jobs. It is an error for other kinds. */}}
{{- define "sluice.hint.jobSpec" -}}
variables.kind == 'Job' ? object.spec : object.spec.jobTemplate.spec
{{- end -}}

{{/* An annotation key is misspelt. */}}
{{- define "sluice.hint.unknownAnnotation" }}
{{- $ownAnnotations := "object.metadata.?annotations.orValue({})" }}
{{- $jobTemplateAnnotations := "variables.jobTemplateMetadata.?annotations.orValue({})" }}
{{- $isUnknown := include "sluice.isUnknownKey" "k" }}
variables:
- name: unknownAnnotations
  expression: >-
    variables.podAnnotations.filter(k, {{ $isUnknown }})
    + (variables.kind == 'Pod' ? [] : ({{ $ownAnnotations }}.map(k, k)
      + {{ $jobTemplateAnnotations }}.map(k, k)).filter(k, {{ $isUnknown }}))
validations:
- expression: variables.unknownAnnotations.size() == 0
  messageExpression: >-
    'annotation ' + variables.unknownAnnotations[0]
    + ' is unknown and has no effect; ' + (variables.unknownAnnotations[0] == 'sluice'
      ? 'helm --set splits a key at its dots, so put a backslash before the dot of sluice.dev, and quote the argument'
      : '{{ include "sluice.grammar.supported" . }}')
{{- end -}}

{{/* A pod sets its own slot names. */}}
{{- define "sluice.hint.chosenSlotName" }}
variables:
# The "gate" policy has already removed the slot names, but the managed fields record that the user set them. A copy of a
# granted pod also had a grant record.
- name: managedAnnotationFields
  expression: >-
    variables.kind != 'Pod' ? []
    : dyn(object.metadata).?managedFields[?0].?fieldsV1[?'f:metadata'][?'f:annotations'].orValue({}).map(k, k)
- name: slotNameAnnotations
  expression: >-
    'f:sluice.dev/granted' in variables.managedAnnotationFields ? []
    : variables.managedAnnotationFields.filter(k, k.startsWith('f:' + {{ include "sluice.keys.slotNamesPrefix" . }}))
      .map(k, k.substring(2))
validations:
- expression: variables.slotNameAnnotations.size() == 0
  messageExpression: >-
    'annotation ' + variables.slotNameAnnotations[0]
    + ' was removed: a pod gets any free name and cannot choose one. Remove it'
    + ' from the manifest; to select a particular resource, give that resource a separate limit or lock'
{{- end -}}

{{/* The parallel pods of a whole Job would all share one slot. */}}
{{- define "sluice.hint.sharedSlot" }}
variables:
# The limits that a whole Job with parallel pods requests without a slot count. Later updates of a Job do not repeat
# the warning.
- name: limitsWithoutCount
  expression: >-
    variables.isWholeJob && 'sluice.dev/slots' in variables.jobAnnotations && variables.parallelPods > 1
    && (variables.kind == 'CronJob' || request.operation == 'CREATE'
      || object.spec.?parallelism != oldObject.spec.?parallelism)
    ? variables.jobAnnotations['sluice.dev/slots'].split(',').map(e, e.trim())
      .filter(e, e.matches('^[-a-z0-9./:]{1,320}$'))
    : []
validations:
- expression: variables.limitsWithoutCount.size() == 0
  messageExpression: >-
    'up to ' + string(variables.parallelPods) + ' pods of this Job run in parallel on one slot of '
    + variables.limitsWithoutCount[0]
    + ': for one slot per pod, move the annotation to ' + variables.podMetadataPath + 'annotations, or write '
    + variables.limitsWithoutCount[0] + '=' + string(variables.parallelPods)
    + ' to start the pods together. If they do share one'
    + ' slot, write ' + variables.limitsWithoutCount[0] + '=1'
{{- end -}}

{{/* A slot count is written as a worker. */}}
{{- define "sluice.hint.countAsWorker" }}
variables:
- name: worker
  expression: >-
    (variables.isWholeJob ? variables.job.metadata.?labels.orValue({}) : {})[?'sluice.dev/worker']
      .orValue(variables.podLabels[?'sluice.dev/worker'].orValue(''))
# Entries such as gpu:2, which is Slurm's spelling of gpu=2. On a family, such a key overrides the label.
- name: countsAsWorker
  expression: >-
    variables.worker == '' ? []
    : (variables.effective[?'sluice.dev/slots'].orValue('') + ',' + variables.effective[?'sluice.dev/rate-limits'].orValue(''))
      .split(',').map(e, e.trim())
      .filter(e, e.matches('^[-a-z0-9./:]{1,320}:[1-9][0-9]{0,5}$') && !e.endsWith(':' + variables.worker))
validations:
- expression: variables.countsAsWorker.size() == 0
  messageExpression: >-
    variables.countsAsWorker.map(e, 'a number after a colon is a name, not a count, so ' + e
      + ' ignores the label sluice.dev/worker=' + variables.worker + ': for that many slots, write '
      + e.substring(0, e.lastIndexOf(':')) + '=' + e.substring(e.lastIndexOf(':') + 1)
      + '. If you mean the name, write ' + e + '=1')[0]
{{- end -}}

{{/* The pods of a scheduling group request slots individually. */}}
{{- define "sluice.hint.schedulingGroup" }}
variables:
# These fields exist only on servers with the feature gates GenericWorkload and WorkloadWithJob. With any policy, a gated
# pod blocks the other pods of its group.
- name: requestsSlotsInGroup
  expression: >-
    [{{ include "sluice.keys.resources" . }}].exists(k, k in variables.podAnnotations)
    && (dyn(variables.podTemplate).spec.?schedulingGroup.hasValue()
      || ({{ include "sluice.hint.hasJobSpec" . }} && dyn({{ include "sluice.hint.jobSpec" . }}).?scheduling.hasValue()
        && (variables.parallelPods > 1 || dyn({{ include "sluice.hint.jobSpec" . }}).scheduling.?schedulingPolicy.?gang.hasValue())))
validations:
- expression: "!variables.requestsSlotsInGroup"
  message: >-
    Sluice grants slots to each pod separately, but the scheduler starts no pod of a gang or other scheduling group while
    one is gated, so pods that hold some of the slots can wait forever. Request all of the group's slots in the
    annotations of a Job, and none in the pod template, or remove spec.scheduling and spec.schedulingGroup
{{- end -}}

{{/* An exclusive lock deadlocks every rolling update of a Deployment. */}}
{{- define "sluice.hint.deadlockedRollout" }}
variables:
# The exclusive locks of a Deployment with rolling updates. An update repeats the warning only if it concerns the rollout.
- name: rolloutLocks
  expression: >-
    variables.kind == 'Deployment' && 'sluice.dev/locks' in variables.podAnnotations && has(object.spec.strategy.rollingUpdate)
    && (request.operation == 'CREATE' || object.spec.replicas != oldObject.spec.replicas
      || object.spec.strategy != oldObject.spec.strategy || object.spec.template != oldObject.spec.template)
    ? variables.podAnnotations['sluice.dev/locks'].split(',').map(e, e.trim())
      .filter(e, e.matches('^[-a-z0-9./:]{1,330}$') && !e.endsWith(':shared'))
    : []
# Kubernetes rounds a percentage down, and allows one unavailable pod if the result and maxSurge are both 0.
- name: maxUnavailable
  expression: >-
    [string(object.spec.strategy.rollingUpdate.maxUnavailable)].map(written, [
      written.endsWith('%') ? int(written.replace('%', '')) * object.spec.replicas / 100 : int(written),
      string(object.spec.strategy.rollingUpdate.maxSurge).matches('^0+%?$') ? 1 : 0].max())[0]
# Only one replica can run, and Kubernetes stops it only if all of them may be unavailable.
- name: deadlocksRollout
  expression: variables.rolloutLocks.size() > 0 && variables.maxUnavailable < object.spec.replicas
validations:
- expression: "!variables.deadlocksRollout"
  messageExpression: >-
    'a rolling update of this Deployment can never finish: new pods wait for the exclusive lock '
    + variables.rolloutLocks[0] + ', and the old pod keeps it until they are ready. Set "strategy: {type: Recreate}",'
    + ' or maxUnavailable to 100%; see "Deployments: rolling updates can deadlock" in the manual'
{{- end -}}

{{/* A pod's label has Sluice's prefix. */}}
{{- define "sluice.hint.reservedLabel" }}
{{- $isOurs := "k.startsWith('sluice.dev/')" }}
variables:
- name: reservedLabels
  expression: >-
    variables.podLabels.filter(k, {{ $isOurs }} && !(k in ['sluice.dev/managed', 'sluice.dev/worker']))
validations:
- expression: variables.reservedLabels.size() == 0
  messageExpression: >-
    'label ' + variables.reservedLabels[0]
    + (variables.reservedLabels[0] in [{{ include "sluice.keys.request" . }}]
      ? ' has no effect: use annotations to request slots and locks'
      : ' has a prefix that is reserved for Sluice: use annotations to request slots and locks, and sluice.dev/worker or your own prefix for perWorker.podLabel')
{{- end -}}

{{/* A ReplicaSet would accumulate timed-out pods. */}}
{{- define "sluice.hint.failedReplicas" }}
validations:
- expression: >-
    !(variables.kind in ['Deployment', 'ReplicaSet'])
    || variables.podAnnotations[?'sluice.dev/on-timeout'].orValue('') != 'Fail'
  messageExpression: >-
    'sluice.dev/on-timeout: Fail leaves a failed pod behind on every timeout, because a ' + variables.kind
    + ' replaces failed pods without deleting them; remove the annotation to keep the pods waiting'
{{- end -}}

{{/* A request annotation is outside the metadata that the controller reads. */}}
{{- define "sluice.hint.misplacedAnnotation" }}
{{- $ownAnnotations := "object.metadata.?annotations.orValue({})" }}
variables:
# Tools often write the same annotations and labels on a workload and on its template, which is harmless.
- name: misplacedAnnotations
  expression: >-
    variables.kind == 'Pod' ? []
    : [{{ include "sluice.keys.request" . }}].filter(k,
        [dyn({{ $ownAnnotations }}), dyn(variables.jobAnnotations){{ if not .Values.admission.podRules }}, dyn(variables.podAnnotations){{ end }}].exists(place,
          k in place && !(k in variables.effective && variables.effective[k] == place[k])))
validations:
- expression: variables.misplacedAnnotations.size() == 0
  messageExpression: >-
    'annotation ' + variables.misplacedAnnotations[0] + ' has no effect '
    + (variables.isWholeJob
      ? 'outside the Job, which requests slots as a whole: move it to ' + variables.jobMetadataPath + 'annotations'
      : variables.misplacedAnnotations[0] != 'sluice.dev/only-latest'
      ? 'outside the pod template: move it to ' + variables.podMetadataPath + 'annotations'
      : {{ include "sluice.hint.hasJobSpec" . }} && variables.hasRequest
      ? 'on a request in the pod template: move the request to ' + variables.jobMetadataPath + 'annotations'
      : 'except on a pod or a Job with its own request: remove it from the annotations')
    + ' of this ' + variables.kind
    + (variables.misplacedAnnotations[0] in variables.effective ? ', and merge it with the different value there' : '')
{{- end -}}

{{/* An option such as sluice.dev/timeout has no request. It reads the variables of unknownAnnotation and
misplacedAnnotation, whose warnings take precedence. */}}
{{- define "sluice.hint.optionWithoutRequest" }}
variables:
# A pod rule can add the request that the options of a pod template apply to.
- name: optionsWithoutRequest
  expression: >-
    variables.hasRequest{{ if .Values.admission.podRules }} || variables.kind != 'Pod'{{ end }}
    || variables.misplacedAnnotations.size() > 0 || variables.unknownAnnotations.size() > 0 ? []
    : [{{ include "sluice.keys.request" . }}].filter(k, k in variables.effective)
validations:
- expression: variables.optionsWithoutRequest.size() == 0
  messageExpression: >-
    'annotation ' + variables.optionsWithoutRequest[0]
    + ' has no effect without a request: remove it, or add sluice.dev/slots, sluice.dev/locks or sluice.dev/rate-limits'
{{- end -}}

{{/* The priority is above the maximum. */}}
{{- define "sluice.hint.loweredPriority" }}
variables:
- name: priorityMax
  expression: >-
    {{ include "sluice.priorityMax" (list . "variables.podTemplate.spec") }}
- name: isPriorityLowered
  expression: >-
    variables.hasRequest && variables.effective[?'sluice.dev/priority'].orValue('').matches('^-?[0-9]{1,10}$')
    && (variables.kind == 'Pod' || !has(variables.podTemplate.spec.priorityClassName))
    && int(variables.effective['sluice.dev/priority']) > variables.priorityMax
validations:
- expression: "!variables.isPriorityLowered"
  messageExpression: >-
    'annotation sluice.dev/priority is lowered to ' + string(variables.priorityMax)
    + (variables.kind == 'Pod' ? '' : ', unless the default PriorityClass is higher')
    + ': {{ include "sluice.grammar.raisePriority" . }}'
{{- end -}}

{{/* A sluice.dev label is outside the pod template. */}}
{{- define "sluice.hint.misplacedLabel" }}
{{- $isOurs := "k.startsWith('sluice.dev/')" }}
{{- $isAllowedOnJob := "k in variables.keysAllowedOnJob" }}
{{- $isLabelMissingFromPods := printf "%s && !(k in variables.podLabels)" $isOurs }}
variables:
# The controller's label remains on a Job after its request is removed.
- name: keysAllowedOnJob
  expression: "['sluice.dev/managed'] + (variables.isWholeJob ? ['sluice.dev/worker'] : [])"
- name: misplacedLabels
  expression: >-
    variables.kind == 'Pod' ? []
    : object.metadata.?labels.orValue({}).filter(k,
        {{ $isLabelMissingFromPods }}
        && !(variables.kind == 'Job' && {{ $isAllowedOnJob }}))
      + variables.jobTemplateMetadata.?labels.orValue({}).filter(k,
        {{ $isLabelMissingFromPods }}
        && !({{ $isAllowedOnJob }}))
validations:
- expression: variables.misplacedLabels.size() == 0
  messageExpression: >-
    'label ' + variables.misplacedLabels[0] + ' has no effect outside the pod template: move it to '
    + variables.podMetadataPath + (variables.misplacedLabels[0] == 'sluice.dev/worker' ? 'labels' : 'annotations')
    + ' of this ' + variables.kind
{{- end -}}
