{{/*
Mistakes that a manifest proves. The policies "request" and "guard" deny them in pods, "template" in workloads,
and "limit-cage" in limits and locks.

Only the write that introduces a mistake is denied, so that a stored object can still be scaled, restarted, edited and
deleted. The "hint" policy warns about the others.

No user may see the denial of an operator's object, so only the mistakes that let pods run uncounted are denied there.

The denying policies fail closed. Check `variables.kind` before you read a field that only some kinds have.
*/}}

{{/* CEL: the object has a controller owner. Argument: a CEL expression for the object. */}}
{{- define "sluice.hasController" -}}
{{ . }}.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false))
{{- end -}}

{{/* CEL: the object's controller is a workload in the API group apps or batch. Any other controller is an "operator". It must
match src/webhook/mutate.rs. Argument: a CEL expression for the object. */}}
{{- define "sluice.hasWorkloadController" -}}
(has({{ . }}.metadata.ownerReferences) && {{ . }}.metadata.ownerReferences.exists(owner,
          owner.?controller.orValue(false) && (owner.apiVersion.startsWith('apps/') || owner.apiVersion.startsWith('batch/'))))
{{- end -}}

{{/* CEL: Velero has restored the object. Argument: a CEL expression for the object. */}}
{{- define "sluice.isRestored" -}}
'velero.io/restore-name' in {{ . }}.metadata.?labels.orValue({})
{{- end -}}

{{/* CEL: no mistake of a workload or a new pod is denied. A workload's template was already checked, and a backup must be
restorable as it is. An adoption, and the garbage collector's removal of an owner, can change where a Job's request has an effect. */}}
{{- define "sluice.mistakes.isExempt" -}}
([object, oldObject].exists(version, version != null
      && ({{ include "sluice.hasWorkloadController" "version" }}
        || {{ include "sluice.isRestored" "version" }}))
      || (request.operation == 'UPDATE' && {{ include "sluice.hasController" "object" }}
        != {{ include "sluice.hasController" "oldObject" }}))
{{- end -}}

{{/* CEL: the exemption for mistakes that start no uncounted pod. A controller would fail where no user sees the error. The stored
object counts too, because the garbage collector removes owners. */}}
{{- define "sluice.mistakes.isOwnedOrRestored" -}}
[object, oldObject].exists(version, version != null
      && ({{ include "sluice.hasController" "version" }}
        || {{ include "sluice.isRestored" "version" }}))
{{- end -}}

{{/* CEL: the limits and locks in a list of entries, without counts and modes. Argument: a CEL expression for the string. */}}
{{- define "sluice.mistakes.requestedNames" -}}
{{ . }}.split(',')
            .map(e, e.trim().split('=')[0].replace(':shared', '').replace(':exclusive', '')).filter(e, e != '')
{{- end -}}

{{/* CEL: a misplaced or unknown key lets pods run uncounted, because it names a limit or lock that the request in effect omits.
If there is no such request, any unknown key may be meant as one. Argument: a dict with CEL expressions for the "key", its "value" and
the "effective" annotations. */}}
{{- define "sluice.mistakes.losesRequest" -}}
{{- $resourceKeys := printf "[%s]" (include "sluice.keys.resources" .) -}}
{{- $inEffect := printf "%[1]s.filter(r, r == %[2]s || !(%[2]s in %[1]s))\n            .map(r, string(%[3]s[?r].orValue(''))).join(',')" $resourceKeys .key .effective -}}
(({{ .key }}.matches('{{ include "sluice.grammar.similarKey" . }}')
          || (!({{ .key }} in [{{ include "sluice.keys.request" . }}])
            && !{{ $resourceKeys }}.exists(r, r in {{ .effective }})))
          && !sets.contains({{ include "sluice.mistakes.requestedNames" $inEffect }},
            {{ include "sluice.mistakes.requestedNames" .value }}))
{{- end -}}

{{/* CEL: the namespace is served or excluded. Any other can belong to another release. */}}
{{- define "sluice.watches" -}}
{{- with include "sluice.strings" .Values.controller.namespaces | fromJsonArray -}}
request.namespace in ['{{ join "', '" . }}']
{{- else -}}
true
{{- end -}}
{{- end -}}

{{/* CEL: a limit becomes a family while a claim holds it. Pods are counted again for their workers, but claims are not. */}}
{{- define "sluice.mistakes.dropsClaims" -}}
(request.operation == 'UPDATE' && has(dyn(object).spec.perWorker) && !has(dyn(oldObject).spec.perWorker)
      && (dyn(oldObject).?status.?leases.orValue([]) + dyn(oldObject).?status.?adopted.orValue([]))
        .exists(holder, holder.?kind.orValue('') == 'Claim'))
{{- end -}}
{{- define "sluice.mistakes.dropsClaimsMessage" -}}
adding spec.perWorker while a claim holds this limit grants its slots again, because the claim counts for no worker. Run
`sluice pause`, wait until `sluice holders` lists no claims, add the field, and run `sluice resume`
{{- end -}}

{{/* CEL: the parts of a workload that have metadata: the object, its Job and its pod template. */}}
{{- define "sluice.mistakes.places" -}}
(request.kind.kind == 'CronJob'
          ? [dyn(object), dyn(object).spec.jobTemplate, dyn(object).spec.jobTemplate.spec.template]
          : [dyn(object), dyn(object).spec.template])
{{- end -}}

{{/* CEL: a label has the key of a request annotation. Argument: a CEL expression for the metadata. */}}
{{- define "sluice.mistakes.hasRequestLabel" -}}
(has({{ . }}.labels) && {{ . }}.labels.exists(k, k in [{{ include "sluice.keys.request" . }}]))
{{- end -}}

{{/* CEL: a pod is to fail on a timeout, but has no timeout. `Wait` is the default, which a template may always set. Argument: a CEL expression for the annotations. */}}
{{- define "sluice.mistakes.lacksTimeout" -}}
({{ . }}[?'sluice.dev/on-timeout'].orValue('') == 'Fail' && !('sluice.dev/timeout' in {{ . }}))
{{- end -}}

{{/* CEL: the value of an annotation, without the white space around its entries. Splitting a value that is too long to be valid
could exceed the cost limit. Argument: a CEL expression for the value. */}}
{{- define "sluice.mistakes.trimmed" -}}
(size({{ . }}) > 4096 ? string({{ . }}) : string({{ . }}).split(',').map(e, e.trim()).join(','))
{{- end -}}

{{/* CEL: the key `k` of a map has another value than the one in effect. Argument: a dict with CEL expressions for the maps "place"
and "effective". */}}
{{- define "sluice.mistakes.differs" -}}
!(k in {{ .effective }}
          && {{ include "sluice.mistakes.trimmed" (printf "%s[k]" .place) }}
          == {{ include "sluice.mistakes.trimmed" (printf "%s[k]" .effective) }})
{{- end -}}

{{/* CEL: the messages that pods and workloads share. Argument: a dict with CEL expressions for the "key", and for the "path"
of the metadata in which a request has an effect. */}}
{{- define "sluice.mistakes.unknownKey" -}}
'annotation ' + {{ .key }} + ' is unknown and has no effect; ' + ({{ .key }} == 'sluice'
      ? 'helm --set splits a key at its dots, so put a backslash before the dot of sluice.dev, and quote the argument'
      : '{{ include "sluice.grammar.supported" . }}')
{{- end -}}
{{- define "sluice.mistakes.keyIsLabel" -}}
'label ' + {{ .key }} + ' has no effect: use annotations to request slots and locks, and move it to ' + {{ .path }} + 'annotations'
{{- end -}}
{{- define "sluice.mistakes.noTimeout" -}}
'annotation sluice.dev/on-timeout has no effect without a timeout: remove it, or add sluice.dev/timeout, such as 1h'
{{- end -}}
{{- define "sluice.mistakes.namespaceIsExcluded" -}}
'annotation ' + {{ .key }} + ' cannot make pods wait in namespace ' + request.namespace
      + ' (chart value admission.excludedNamespaces): use another namespace. To start them immediately and only count them as'
      + ' holders, add sluice.dev/managed: "true" to ' + {{ .path }} + 'labels'
{{- end -}}

{{/* CEL: the messages for the mistakes of a pod in a served namespace. It uses no variables, because each one slows down every
write of a pod. Argument: a dict with "object" (object or oldObject), and optionally "isOfOperator", a CEL condition. */}}
{{- define "sluice.mistakes.ofPod" -}}
{{- $annotations := printf "%s.metadata.?annotations.orValue({})" .object -}}
{{- $labels := printf "%s.metadata.labels" .object -}}
({{ $annotations }}.filter(k, k.startsWith('sluice') && {{ include "sluice.isUnknownKey" "k" }}
        {{- with .isOfOperator }}
        && (!{{ . }} || {{ include "sluice.mistakes.losesRequest" (dict "key" "k" "value" (printf "%s[k]" $annotations) "effective" $annotations) }})
        {{- end }})
      .map(k, {{ include "sluice.mistakes.unknownKey" (dict "key" "k") }})
    + {{ .object }}.metadata.?labels.orValue({}).filter(k, k in [{{ include "sluice.keys.request" . }}]
        && {{ include "sluice.mistakes.differs" (dict "place" $labels "effective" $annotations) }}
        {{- with .isOfOperator }}
        && (!{{ . }} || {{ include "sluice.mistakes.losesRequest" (dict "key" "k" "value" (printf "%s[k]" $labels) "effective" $annotations) }})
        {{- end }})
      .map(k, {{ include "sluice.mistakes.keyIsLabel" (dict "key" "k" "path" "'metadata.'") }})
    + ({{ with .isOfOperator }}!{{ . }} && {{ end }}{{ include "sluice.mistakes.lacksTimeout" $annotations }}
      ? [{{ include "sluice.mistakes.noTimeout" . }}] : []))
{{- end -}}

{{/* CEL: the messages for the mistakes that an edit of a pod introduces. It reads the variable `isExempt`. */}}
{{- define "sluice.mistakes.ofPodEdit" -}}
{{ include "sluice.mistakes.ofPod" (dict "object" "object") }}
    .filter(message, !variables.isExempt
      && !(message in {{ include "sluice.mistakes.ofPod" (dict "object" "oldObject") }}))
{{- end -}}

{{/*
The variables that describe one version of a pod or workload, and those that list its mistakes. Each mistake is a list of
strings: its subject, then the values whose change makes it a new mistake.

Argument: a dict with "root", "object" (object or oldObject) and "prefix" (for the names of the variables).
*/}}
{{- define "sluice.mistakes.ofVersion" -}}
{{- $object := .object }}
{{- $prefix := .prefix }}
{{- $v := printf "variables.%s" .prefix }}
{{- $resourceKeys := printf "[%s]" (include "sluice.keys.resources" .) }}
{{- $ownAnnotations := printf "%s.metadata.?annotations.orValue({})" $object }}
{{- $jobAnnotations := printf "%sjobAnnotations" $v }}
{{- $podAnnotations := printf "%spodAnnotations" $v }}
{{- $effective := printf "%seffective" $v }}
- name: {{ $prefix }}job
  expression: "variables.kind == 'CronJob' ? {{ $object }}.spec.jobTemplate : {{ $object }}"
- name: {{ $prefix }}podTemplate
  expression: "variables.kind == 'Pod' ? {{ $object }} : {{ $v }}job.spec.template"
- name: {{ $prefix }}podAnnotations
  expression: {{ $v }}podTemplate.?metadata.?annotations.orValue({})
- name: {{ $prefix }}podLabels
  expression: {{ $v }}podTemplate.?metadata.?labels.orValue({})
- name: {{ $prefix }}jobAnnotations
  expression: "variables.hasJobSpec ? {{ $v }}job.?metadata.?annotations.orValue({}) : {}"
# A request on the Job rather than in its pod template covers all of its pods together.
- name: {{ $prefix }}isWholeJob
  expression: >-
    variables.hasJobSpec && has({{ $v }}job.metadata) && {{ include "sluice.job.requestsSlots" (printf "%sjob" $v) }}
# The only annotations that the controller reads.
- name: {{ $prefix }}effective
  expression: "{{ $v }}isWholeJob ? {{ $v }}jobAnnotations : {{ $v }}podAnnotations"
# For a Job, both versions use the new value, because scaling a workload introduces no mistake.
- name: {{ $prefix }}parallelPods
  expression: >-
    !variables.hasJobSpec ? 1 : {{ include "sluice.job.parallelPods" (printf "(variables.kind == 'Job' ? object : %sjob).spec" $v) }}
- name: {{ $prefix }}unknownAnnotations
  expression: >-
    {{- range $index, $place := list $podAnnotations $jobAnnotations $ownAnnotations }}
    {{ if $index }}+ {{ end }}{{ $place }}.filter(k, k.startsWith('sluice') && {{ include "sluice.isUnknownKey" "k" }})
      .map(k, [string(k), string({{ $place }}[k])])
    {{- end }}
# Tools often write the same annotations and labels on a workload and on its template, which is harmless.
- name: {{ $prefix }}misplacedAnnotations
  expression: >-
    {{- /* A pod rule can add the request that the options of a pod template apply to. */}}
    {{- $places := empty .root.Values.admission.podRules | ternary (list $ownAnnotations $jobAnnotations $podAnnotations) (list $ownAnnotations $jobAnnotations) }}
    {{ include "sluice.mistakes.withoutEffect" (dict "places" $places "effective" $effective) }}
- name: {{ $prefix }}requestLabels
  expression: >-
    {{- $places = list (printf "%s.metadata.?labels.orValue({})" $object) (printf "%sjob.?metadata.?labels.orValue({})" $v) (printf "%spodLabels" $v) }}
    {{ include "sluice.mistakes.withoutEffect" (dict "places" $places "effective" $effective) }}
# Adding the timeout makes a stored `Fail` take effect, and so is a new mistake.
- name: {{ $prefix }}failedReplicas
  expression: >-
    variables.kind == 'Deployment' && {{ $podAnnotations }}[?'sluice.dev/on-timeout'].orValue('') == 'Fail'
    ? [['sluice.dev/on-timeout', 'sluice.dev/timeout'].filter(k, k in {{ $podAnnotations }})] : []
- name: {{ $prefix }}missingTimeouts
  expression: >-
    {{ include "sluice.mistakes.lacksTimeout" $effective }} ? [['sluice.dev/on-timeout']] : []
- name: {{ $prefix }}limitsWithoutCount
  expression: >-
    {{ $v }}isWholeJob && {{ $v }}parallelPods > 1
    ? {{ $effective }}[?'sluice.dev/slots'].orValue('').split(',').map(e, e.trim())
      .filter(e, e.matches('^[-a-z0-9./:]{1,320}$')).map(e, [e])
    : []
- name: {{ $prefix }}exclusiveLocks
  expression: >-
    {{ $podAnnotations }}[?'sluice.dev/locks'].orValue('').split(',').map(e, e.trim())
      .filter(e, e.matches('^[-a-z0-9./:]{1,330}$') && !e.endsWith(':shared'))
# Only one replica can run, and Kubernetes stops it only if all of them may be unavailable. It rounds a percentage down, and
# allows one unavailable pod if the result and maxSurge are both 0. Both versions use the new number of replicas, so that
# scaling is never denied. A Deployment without replicas will have at least one.
- name: {{ $prefix }}deadlockedRollouts
  expression: >-
    variables.kind == 'Deployment' && has({{ $object }}.spec.strategy.rollingUpdate) && {{ $v }}exclusiveLocks.size() > 0
    {{- $replicas := "[int(object.spec.replicas), 1].max()" }}
    && [string({{ $object }}.spec.strategy.rollingUpdate.maxUnavailable)].all(written, [
      written.endsWith('%') ? int(written.replace('%', '')) * {{ $replicas }} / 100 : int(written),
      string({{ $object }}.spec.strategy.rollingUpdate.maxSurge).matches('^0+%?$') ? 1 : 0].max() < {{ $replicas }})
    ? [['strategy']] : []
# The label gets the holders counted. Both versions use a whole Job's new label, because removing it starts the Job manually.
- name: {{ $prefix }}excludedRequests
  expression: >-
    (variables.kind == 'Job' && {{ $v }}isWholeJob ? object : {{ $v }}isWholeJob ? {{ $v }}job : {{ $v }}podTemplate)
      .?metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true' ? []
    : {{ $resourceKeys }}.map(k, [k] + [dyn({{ $ownAnnotations }}), dyn({{ $jobAnnotations }}), dyn({{ $podAnnotations }})]
      .filter(place, k in place).map(place, string(place[k]))).filter(mistake, mistake.size() > 1)
{{- end -}}

{{/* CEL: the keys of a request that some place has with another value than the one in effect, each with those values. Argument: a
dict with CEL expressions for the maps "places" and "effective". */}}
{{- define "sluice.mistakes.withoutEffect" -}}
[{{ include "sluice.keys.request" . }}].map(k, [k]
      + [dyn({{ join "), dyn(" .places }})]
        .filter(place, k in place && {{ include "sluice.mistakes.differs" (dict "place" "place" "effective" .effective) }})
        .map(place, {{ include "sluice.mistakes.trimmed" "place[k]" }}))
      .filter(mistake, mistake.size() > 1)
{{- end -}}

{{/* The variables of both versions. For each list of mistakes, `new_NAME` has those that are denied. */}}
{{- define "sluice.mistakes.variables" -}}
- name: kind
  expression: request.kind.kind
- name: hasJobSpec
  expression: variables.kind in ['Job', 'CronJob']
- name: isServed
  expression: "{{ include "sluice.serves" . }}"
- name: isExempt
  expression: >-
    {{ include "sluice.mistakes.isExempt" . }}
- name: isOfOperator
  expression: >-
    {{ include "sluice.hasController" "object" }}
{{- include "sluice.mistakes.ofVersion" (dict "root" . "object" "object" "prefix" "") }}
# The same for the stored object. Variables are lazy, so these are evaluated only if an update has a mistake.
{{- regexReplaceAll "\n#.*" (include "sluice.mistakes.ofVersion" (dict "root" . "object" "oldObject" "prefix" "old_")) "" }}
- name: hasRequest
  expression: >-
    [{{ include "sluice.keys.resources" . }}].exists(k, k in variables.effective)
- name: jobMetadataPath
  expression: "(variables.kind == 'CronJob' ? 'spec.jobTemplate.' : '') + 'metadata.'"
- name: podMetadataPath
  expression: >-
    variables.kind == 'Pod' ? 'metadata.' : (variables.kind == 'CronJob' ? 'spec.jobTemplate.' : '') + 'spec.template.metadata.'
- name: effectivePath
  expression: "variables.isWholeJob ? variables.jobMetadataPath : variables.podMetadataPath"
{{- range include "sluice.mistakes.names" . | fromJsonArray }}
- name: new_{{ . }}
  expression: >-
    variables.isExempt || {{ if ne . "excludedRequests" }}!{{ end }}variables.isServed ? [] : variables.{{ . }}.filter(mistake,
      {{- if eq . "misplacedAnnotations" }}
      {{- /* If the manifest requests nothing, a misplaced option lets no pod evade a limit. */}}
      (variables.hasRequest || mistake[0] in [{{ include "sluice.keys.resources" . }}]) &&
      {{- end }}
      (request.operation == 'CREATE' || !variables.old_{{ . }}.exists(stored, mistake.all(part, part in stored)))
      {{- if has . (list "unknownAnnotations" "requestLabels" "misplacedAnnotations") }}
      {{- $values := "mistake.filter(part, part != mistake[0]).join(',')" }}
      && (!variables.isOfOperator
        || {{ include "sluice.mistakes.losesRequest" (dict "key" "mistake[0]" "value" $values "effective" "variables.effective") }})
      {{- else if not (has . (list "excludedRequests" "limitsWithoutCount")) }}
      && !variables.isOfOperator
      {{- end }})
{{- end }}
{{- end -}}

{{/* The lists of mistakes, in the order in which they are reported. */}}
{{- define "sluice.mistakes.names" -}}
["excludedRequests", "unknownAnnotations", "requestLabels", "misplacedAnnotations", "failedReplicas", "missingTimeouts",
  "limitsWithoutCount", "deadlockedRollouts"]
{{- end -}}

{{/* The validations that deny new mistakes. */}}
{{- define "sluice.mistakes.validations" -}}
{{- range include "sluice.mistakes.names" . | fromJsonArray }}
- expression: variables.new_{{ . }}.size() == 0
  messageExpression: >-
    {{ include (printf "sluice.mistakes.message.%s" .) (printf "variables.new_%s[0][0]" .) }}
{{- end }}
{{- end -}}

{{/* CEL: the message for each list of mistakes. Argument: a CEL expression for the mistake's subject. */}}
{{- define "sluice.mistakes.message.excludedRequests" -}}
{{ include "sluice.mistakes.namespaceIsExcluded" (dict "key" . "path" "variables.effectivePath") }}
{{- end -}}

{{- define "sluice.mistakes.message.unknownAnnotations" -}}
{{ include "sluice.mistakes.unknownKey" (dict "key" .) }}
{{- end -}}

{{- define "sluice.mistakes.message.requestLabels" -}}
{{ include "sluice.mistakes.keyIsLabel" (dict "key" . "path" "variables.effectivePath") }}
{{- end -}}

{{- define "sluice.mistakes.message.misplacedAnnotations" -}}
'annotation ' + {{ . }} + ' has no effect '
    + (variables.isWholeJob
      ? 'outside the Job, which requests slots as a whole: move it to ' + variables.jobMetadataPath + 'annotations'
      : {{ . }} != 'sluice.dev/only-latest'
      ? (variables.hasJobSpec && 'kueue.x-k8s.io/queue-name' in variables.job.?metadata.?labels.orValue({})
          ? 'on a Job that Kueue starts (label kueue.x-k8s.io/queue-name)'
          : variables.kind == 'Job' && variables.isOfOperator ? 'on a Job that another controller starts'
          : 'outside the pod template')
        + ': move it to ' + variables.podMetadataPath + 'annotations'
      : variables.hasJobSpec && variables.hasRequest
      ? 'on a request in the pod template: move the request to ' + variables.jobMetadataPath + 'annotations'
      : 'except on a pod or a Job with its own request: remove it from the annotations')
    + ' of this ' + variables.kind
    + ({{ . }} in variables.effective ? ', and merge it with the different value there' : '')
{{- end -}}

{{- define "sluice.mistakes.message.failedReplicas" -}}
'sluice.dev/on-timeout: Fail leaves a failed pod behind on every timeout, because a ' + variables.kind
    + ' replaces failed pods without deleting them; remove the annotation to keep the pods waiting'
{{- end -}}

{{- define "sluice.mistakes.message.missingTimeouts" -}}
{{ include "sluice.mistakes.noTimeout" . }}
{{- end -}}

{{- define "sluice.mistakes.message.limitsWithoutCount" -}}
'up to ' + string(variables.parallelPods) + ' pods of this Job run in parallel on one slot of ' + {{ . }}
    + ': for one slot per pod, move the annotation to ' + variables.podMetadataPath + 'annotations, or write '
    + {{ . }} + '=' + string(variables.parallelPods)
    + ' to start the pods together. If they do share one slot, write ' + {{ . }} + '=1'
{{- end -}}

{{/* Server-side apply rejects a change to Recreate, so the message does not suggest it. */}}
{{- define "sluice.mistakes.message.deadlockedRollouts" -}}
'a rolling update of this Deployment can never finish: new pods wait for the exclusive lock '
    + variables.exclusiveLocks[0] + ', and the old pod keeps it until they are ready. Set "maxUnavailable: 100%" in'
    + ' spec.strategy.rollingUpdate; see "Deployments: rolling updates can deadlock" in the manual'
{{- end -}}
