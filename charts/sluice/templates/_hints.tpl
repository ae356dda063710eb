{{/*
The warnings of the "hint" policy. Each template has the variables and the validation of one warning, and
admission/hint.yaml lists them. A warning can read its own variables, and those of _mistakes.tpl.

The policy ignores evaluation errors, so a mistake here silently disables a warning. Check `variables.kind` before you read
a field that only some kinds have, and test each kind.
*/}}

{{/* The warning for a mistake of _mistakes.tpl that is not denied. Argument: a dict with the "name" of the list of mistakes, and
optionally "unless", a CEL condition under which the warning is omitted. */}}
{{- define "sluice.hint.mistake" }}
validations:
- expression: >-
    variables.{{ .name }}.size() == 0 || variables.isDenied
    {{- with .unless }}
    || ({{ . }})
    {{- end }}
  messageExpression: >-
    {{ include (printf "sluice.mistakes.message.%s" .name) (printf "variables.%s[0][0]" .name) }}
{{- end -}}

{{/* An annotation key is misspelt. */}}
{{- define "sluice.hint.unknownAnnotation" }}
{{- include "sluice.hint.mistake" (dict "name" "unknownAnnotations") }}
{{- end -}}

{{/* A pod is to fail on a timeout, but has no timeout. */}}
{{- define "sluice.hint.missingTimeout" }}
{{- include "sluice.hint.mistake" (dict "name" "missingTimeouts") }}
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

{{/* The parallel pods of a whole Job would all share one slot. Later updates of a Job do not repeat the warning. */}}
{{- define "sluice.hint.sharedSlot" }}
{{- $keepsParallelism := "variables.kind == 'Job' && request.operation == 'UPDATE' && dyn(object.spec).?parallelism == dyn(oldObject.spec).?parallelism" }}
{{- include "sluice.hint.mistake" (dict "name" "limitsWithoutCount" "unless" $keepsParallelism) }}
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
      || (variables.hasJobSpec && dyn(variables.job.spec).?scheduling.hasValue()
        && (variables.parallelPods > 1 || dyn(variables.job.spec).scheduling.?schedulingPolicy.?gang.hasValue())))
validations:
- expression: "!variables.requestsSlotsInGroup"
  message: >-
    Sluice grants slots to each pod separately, but the scheduler starts no pod of a gang or other scheduling group while
    one is gated, so pods that hold some of the slots can wait forever. Request all of the group's slots in the
    annotations of a Job, and none in the pod template, or remove spec.scheduling and spec.schedulingGroup
{{- end -}}

{{/* An exclusive lock deadlocks every rolling update of a Deployment. An update repeats the warning only if it concerns the
rollout, which scaling to zero does not. */}}
{{- define "sluice.hint.deadlockedRollout" }}
{{- $keepsRollout := "request.operation == 'UPDATE' && dyn(object.spec).replicas in [0, int(dyn(oldObject.spec).replicas)] && dyn(object.spec).strategy == dyn(oldObject.spec).strategy && variables.podTemplate == variables.old_podTemplate" }}
{{- include "sluice.hint.mistake" (dict "name" "deadlockedRollouts" "unless" $keepsRollout) }}
{{- end -}}

{{/* A pod's label has Sluice's prefix. */}}
{{- define "sluice.hint.reservedLabel" }}
{{- $isOurs := "k.startsWith('sluice.dev/')" }}
variables:
- name: reservedLabels
  expression: >-
    variables.podLabels.filter(k, {{ $isOurs }} && !(k in ['sluice.dev/managed', 'sluice.dev/worker']))
validations:
- expression: variables.reservedLabels.size() == 0 || variables.isDenied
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
    || variables.podAnnotations[?'sluice.dev/on-timeout'].orValue('') != 'Fail' || variables.isDenied
  messageExpression: >-
    {{ include "sluice.mistakes.message.failedReplicas" . }}
{{- end -}}

{{/* A request annotation is outside the metadata that the controller reads. */}}
{{- define "sluice.hint.misplacedAnnotation" }}
{{- include "sluice.hint.mistake" (dict "name" "misplacedAnnotations") }}
{{- end -}}

{{/* An option such as sluice.dev/timeout has no request. The warnings unknownAnnotation and misplacedAnnotation take
precedence. */}}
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
      + (variables.kind == 'CronJob' ? variables.job.?metadata.?labels.orValue({}) : {}).filter(k,
        {{ $isLabelMissingFromPods }}
        && !({{ $isAllowedOnJob }}))
validations:
- expression: variables.misplacedLabels.size() == 0 || variables.isDenied
  messageExpression: >-
    'label ' + variables.misplacedLabels[0] + ' has no effect outside the pod template: move it to '
    + variables.podMetadataPath + (variables.misplacedLabels[0] == 'sluice.dev/worker' ? 'labels' : 'annotations')
    + ' of this ' + variables.kind
{{- end -}}
