{{/*
Pod rules (admission.podRules): validation, and their translation to CEL for the "gate" and "request" policies.

The webhook applies the same rules in src/webhook/pod_rules.rs. tests/data/cases/pod_rules.yaml is run against both.
*/}}

{{/* A label selector as a JSON list of requirements. */}}
{{- define "sluice.rules.requirements" -}}
{{- $requirements := list -}}
{{- range $key, $value := .matchLabels -}}
{{- $requirements = append $requirements (dict "key" $key "operator" "In" "values" (list (include "sluice.string" $value))) -}}
{{- end -}}
{{- range .matchExpressions -}}
{{- $requirement := pick . "key" "operator" -}}
{{- with .values }}{{ $_ := set $requirement "values" (include "sluice.strings" . | fromJsonArray) }}{{ end -}}
{{- $requirements = append $requirements $requirement -}}
{{- end -}}
{{- toJson $requirements -}}
{{- end -}}

{{/* The rules as a JSON list. Each has its name, nodeNamePolicy, the requirements on `namespaces` and `pods`, and `entries`, which
maps an annotation to the entries to add. */}}
{{- define "sluice.rules" -}}
{{- $rules := list -}}
{{- range $rule := .Values.admission.podRules -}}
{{- $entries := dict -}}
{{- range $field, $key := dict "slots" "sluice.dev/slots" "locks" "sluice.dev/locks" "rateLimits" "sluice.dev/rate-limits" -}}
{{- with get $rule $field }}{{ $_ := set $entries $key (include "sluice.strings" . | fromJsonArray) }}{{ end -}}
{{- end -}}
{{- $namespaces := include "sluice.rules.requirements" .namespaceSelector | fromJsonArray -}}
{{- $pods := include "sluice.rules.requirements" .podSelector | fromJsonArray -}}
{{- $rules = append $rules (dict "name" .name "nodeNamePolicy" (.nodeNamePolicy | default "Deny") "namespaces" $namespaces "pods" $pods "entries" $entries) -}}
{{- end -}}
{{- toJson $rules -}}
{{- end -}}

{{/* The value of SLUICE_POD_RULE_SELECTORS, for `sluice check`: each rule's label selectors, within the served namespaces. */}}
{{- define "sluice.rules.selectors" -}}
{{- $served := list -}}
{{- range $operator, $names := dict "In" .Values.controller.namespaces "NotIn" .Values.admission.excludedNamespaces -}}
{{- with include "sluice.strings" $names | fromJsonArray -}}
{{- $served = append $served (dict "key" "kubernetes.io/metadata.name" "operator" $operator "values" .) -}}
{{- end -}}
{{- end -}}
{{- $selectors := dict -}}
{{- range include "sluice.rules" . | fromJsonArray -}}
{{- $_ := set $selectors .name (dict "namespaces" (dict "matchExpressions" (concat .namespaces $served)) "pods" (dict "matchExpressions" .pods)) -}}
{{- end -}}
{{- toJson $selectors -}}
{{- end -}}

{{/* The value of SLUICE_POD_RULES: a JSON object with the entries of each rule. */}}
{{- define "sluice.rules.variable" -}}
{{- $entries := dict -}}
{{- range include "sluice.rules" . | fromJsonArray }}{{ $_ := set $entries .name .entries }}{{ end -}}
{{- toJson $entries -}}
{{- end -}}

{{/* Fails on rules that match the schema but cannot work. Together with the schema, this keeps quotes out of the CEL. */}}
{{- define "sluice.rules.validate" -}}
{{- $rules := include "sluice.rules" . | fromJsonArray -}}
{{- if and $rules (not (include "sluice.mutates" .)) -}}
{{- fail "admission.podRules cannot be combined with admission.policy=disabled, because nothing would apply them; set admission.policy=auto" -}}
{{- end -}}
{{- $names := list -}}
{{- $pairs := list -}}
{{- $limits := dict -}}
{{- range $rule := $rules -}}
{{- $path := printf "admission.podRules: rule %s" .name -}}
{{- if has .name $names -}}
{{- fail (printf "%s is defined twice; rename one of them" $path) -}}
{{- else if not .entries -}}
{{- fail (printf "%s requests nothing; add slots, locks or rateLimits" $path) -}}
{{- else if not (or .namespaces .pods) -}}
{{- fail (printf "%s would match every pod of the cluster; add a label to namespaceSelector or podSelector" $path) -}}
{{- end -}}
{{- $names = append $names .name -}}
{{- range concat .namespaces .pods -}}
{{- if ne (has .operator (list "In" "NotIn")) (hasKey . "values") -}}
{{- fail (printf "%s: invalid requirement on label %s: In and NotIn need values, and Exists and DoesNotExist take none" $path .key) -}}
{{- end -}}
{{- end -}}
{{- range $key, $entries := .entries -}}
{{- range $entries -}}
{{- include "sluice.rules.validateEntry" (dict "path" $path "key" $key "entry" .) -}}
{{- $pairs = append $pairs (printf "%s=%s" $rule.name .) -}}
{{- if ne $key "sluice.dev/locks" -}}
{{- if ne (get $limits . | default $key) $key -}}
{{- fail (printf "%s: limit %s is in both slots and rateLimits, and a pod cannot request both; choose one" $path .) -}}
{{- end -}}
{{- $_ := set $limits . $key -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- if or (gt (len $pairs) 64) (gt (len (join ", " $pairs)) 4096) -}}
{{- fail (printf "admission.podRules: %d entries with %d bytes do not fit in a pod's annotation; use at most 64 entries, and 4096 bytes including the rule names" (len $pairs) (len (join ", " $pairs))) -}}
{{- end -}}
{{- end -}}

{{- define "sluice.rules.validateEntry" -}}
{{- $isLock := eq .key "sluice.dev/locks" -}}
{{- $name := $isLock | ternary (regexReplaceAll ":(shared|exclusive)$" .entry "") .entry -}}
{{- $problem := "" -}}
{{- if contains "=" .entry -}}
{{- $problem = "a rule requests one slot per entry; remove the amount" -}}
{{- else if regexMatch "^(climit|lock)/" .entry -}}
{{- $problem = "remove the prefix that names the kind" -}}
{{- else if or (not (regexMatch (printf "^%s$" (include "sluice.grammar.key" .)) $name)) (and $isLock (regexMatch "(^|[/:])(shared|exclusive)$" $name)) -}}
{{- $problem = "expected [namespace/]name, such as db or shared/batch; a lock can end in :shared" -}}
{{- else if gt (splitList "/" $name | last | replace ":" "--" | len) 253 -}}
{{- $problem = "a name may have at most 253 characters" -}}
{{- end -}}
{{- with $problem }}{{ fail (printf "%s: invalid entry %q: %s" $.path $.entry .) }}{{ end -}}
{{- end -}}

{{/* CEL: the labels meet all requirements, each preceded by "&&". Argument: a dict with "labels" (a CEL expression) and
"requirements". */}}
{{- define "sluice.rules.selects" -}}
{{- range .requirements }} && {{ has .operator (list "NotIn" "DoesNotExist") | ternary "!" "" -}}
(has({{ $.labels }}) && '{{ .key }}' in {{ $.labels }}
{{- if .values }} && {{ $.labels }}['{{ .key }}'] in ['{{ join "', '" .values }}']{{ end }})
{{- end -}}
{{- end -}}

{{/* CEL: the pod is new to the scheduler, or is a copy of a pod, which loses its node. Only Sluice sets the label. */}}
{{- define "sluice.canWait" -}}
(object.spec.?nodeName.orValue('') == '' || 'sluice.dev/granted' in object.metadata.?annotations.orValue({})
          || object.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true')
{{- end -}}

{{/* CEL: the part of a rule's selection that a match condition can test. Namespace labels are not available there, except for the
name. Argument: the rule. */}}
{{- define "sluice.rules.mayMatch" -}}
(true
{{- range .namespaces }}
{{- if and (eq .key "kubernetes.io/metadata.name") .values }} && {{ eq .operator "NotIn" | ternary "!" "" -}}
(request.namespace in ['{{ join "', '" .values }}'])
{{- end }}
{{- end }}
{{- include "sluice.rules.selects" (dict "labels" "object.metadata.labels" "requirements" .pods) }}
{{- if eq .nodeNamePolicy "Skip" }} && {{ include "sluice.canWait" . | replace "\n         " "" }}{{ end }})
{{- end -}}

{{/* CEL: a rule selects the pod. Argument: the rule. */}}
{{- define "sluice.rules.matches" -}}
{{ include "sluice.rules.mayMatch" . }}
{{- include "sluice.rules.selects" (dict "labels" "namespaceObject.metadata.labels" "requirements" .namespaces) }}
{{- end -}}

{{/* CEL: no rule applies to mirror pods, or to Sluice's own pods. Any user can set the mirror annotation or an owner reference. */}}
{{- define "sluice.rules.notExempt" -}}
!('kubernetes.io/config.mirror' in object.metadata.?annotations.orValue({}) && 'system:nodes' in request.userInfo.groups)
      && !(request.namespace == {{ squote .Release.Namespace }} && object.spec.?serviceAccountName.orValue('')
        in [{{ include "sluice.serviceAccountName" . | squote }}, {{ include "sluice.cleanupName" . | squote }}])
{{- end -}}

{{/* CEL: the entries of an annotation. Argument: its key. */}}
{{- define "sluice.rules.listed" -}}
variables.annotations[?'{{ . }}'].orValue('').split(',').map(e, e.trim())
{{- end -}}

{{/* CEL: maps a list of names to the form NAMESPACE/NAME. Argument: the optional prefix that names their kind. */}}
{{- define "sluice.rules.qualified" -}}
.map(e, e.startsWith('{{ . }}/') ? request.namespace + e.substring({{ len . }}) : e.contains('/') ? e : request.namespace + '/' + e)
{{- end -}}

{{/* CEL: removes the default mode from a list of locks. */}}
{{- define "sluice.rules.withoutDefaultMode" -}}
.map(e, e.endsWith(':exclusive') ? e.substring(0, e.size() - 10) : e)
{{- end -}}

{{/* CEL: what a rule adds to a pod, including its record. Entries are compared by "id". Argument: the rule. */}}
{{- define "sluice.rules.additions" -}}
{{- $additions := list -}}
{{- range $key, $entries := .entries -}}
{{- range $entries -}}
{{- $name := eq $key "sluice.dev/locks" | ternary (trimSuffix ":exclusive" .) . -}}
{{- $id := contains "/" $name | ternary (squote $name) (printf "request.namespace + '/%s'" $name) -}}
{{- $pair := printf "%s=%s" $.name . -}}
{{- $additions = append $additions (printf "{'key': '%s', 'entry': '%s', 'id': %s}" $key . $id) -}}
{{- $additions = append $additions (printf "{'key': 'sluice.dev/rules', 'entry': '%s', 'id': '%s'}" $pair $pair) -}}
{{- end -}}
{{- end -}}
[{{ join ", " $additions }}]
{{- end -}}

{{/* The variable with the entries that a pod lists, by annotation, in the form in which they are compared. */}}
{{- define "sluice.rules.listedVariable" -}}
- name: listed
  expression: >-
    {'sluice.dev/rules': {{ include "sluice.rules.listed" "sluice.dev/rules" }},
    {{- range list "sluice.dev/slots" "sluice.dev/rate-limits" }}
    '{{ . }}': {{ include "sluice.rules.listed" . }}.map(e, e.split('=')[0])
      {{ include "sluice.rules.qualified" "climit" }},
    {{- end }}
    'sluice.dev/locks': {{ include "sluice.rules.listed" "sluice.dev/locks" }}
      {{ include "sluice.rules.withoutDefaultMode" . }}
      {{ include "sluice.rules.qualified" "lock" }}}
{{- end -}}

{{/* The variables of the "gate" policy that find the entries to add. The ledger sums repeated entries, so an entry that is
already listed is not added, which also makes a reinvocation idempotent. */}}
{{- define "sluice.rules.variables" -}}
- name: additions
  expression: >-
    !({{ include "sluice.rules.notExempt" . }}) ? [] : []
    {{- range include "sluice.rules" . | fromJsonArray }}
    + ({{ include "sluice.rules.matches" . }}
      ? {{ include "sluice.rules.additions" . }} : [])
    {{- end }}
{{ include "sluice.rules.listedVariable" . }}
- name: ids
  expression: variables.additions.map(a, a['key'] + ' ' + a['id'])
- name: missing
  expression: >-
    variables.additions.transformList(i, a,
      variables.ids.indexOf(variables.ids[i]) == i && !(a['id'] in variables.listed[a['key']]), a)
{{- end -}}

{{/* The mutation of the "gate" policy that appends the missing entries. */}}
{{- define "sluice.rules.mutation" -}}
- patchType: JSONPatch
  jsonPatch:
    expression: >-
      variables.missing.size() == 0 ? []
      : (has(object.metadata.annotations) ? [] : [JSONPatch{op: 'add', path: '/metadata/annotations', value: {}}])
      + [{{ include "sluice.keys.resources" . }}, 'sluice.dev/rules'].filter(k, variables.missing.exists(a, a['key'] == k))
        .map(k, JSONPatch{op: 'add', path: '/metadata/annotations/' + jsonpatch.escapeKey(k),
          value: (variables.annotations[?k].orValue('').trim() == '' ? '' : variables.annotations[k] + ', ')
            + variables.missing.filter(a, a['key'] == k).map(a, a['entry']).join(', ')})
{{- end -}}

{{/* The enforcing rules as a JSON list: those without a pod selector. A later webhook can add the label that any other rule
selects, and a tenant can omit it. */}}
{{- define "sluice.rules.enforcing" -}}
{{- $rules := list -}}
{{- range include "sluice.rules" . | fromJsonArray }}{{ if not .pods }}{{ $rules = append $rules . }}{{ end }}{{ end -}}
{{- toJson $rules -}}
{{- end -}}

{{/* The variables of the "request" policy that find the enforcing rules that a pod has missed.

API servers load that policy and the mutation separately, and old controllers serve the webhook during a rollout. The pod's own
record therefore defines the entries, so that editing a rule denies no pod. */}}
{{- define "sluice.rules.missedVariables" -}}
{{ include "sluice.rules.listedVariable" . }}
- name: requested
  expression: >-
    variables.listed['sluice.dev/slots'] + variables.listed['sluice.dev/rate-limits'] + variables.listed['sluice.dev/locks']
- name: enforcingRules
  expression: >-
    !(variables.isServed && {{ include "sluice.rules.notExempt" . }}) ? [] : []
    {{- range include "sluice.rules.enforcing" . | fromJsonArray }}
    + ({{ include "sluice.rules.matches" . }} ? [{{ squote .name }}] : [])
    {{- end }}
- name: missedRules
  expression: >-
    variables.enforcingRules.filter(rule, [variables.listed['sluice.dev/rules'].filter(pair, pair.startsWith(rule + '='))
        .map(pair, pair.split('=')[1]){{ include "sluice.rules.withoutDefaultMode" . }}
        .map(e, e.contains('/') ? e : request.namespace + '/' + e)]
      .all(recorded, recorded.size() == 0 || !sets.contains(variables.requested, recorded)))
{{- end -}}
