{{/*
The grammar of the request annotations in CEL, for pods and workload pod templates. It must match the parser in
crates/api/src/request.rs; tests/data/cases/annotations.yaml is run against both.

A policy that includes it must define two variables first:
  annotations  the annotations to validate
  before       their previous values. Unchanged annotations are not validated, so that an object that predates the
               policy can still be scaled, adopted and deleted
Only CEL libraries available in Kubernetes 1.34 are used.
*/}}

{{- define "sluice.grammar.key" -}}
([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*
{{- end -}}

{{/* CEL: the entries of a comma-separated annotation, or none if it need not be validated. Argument: the annotation key. */}}
{{- define "sluice.grammar.entries" -}}
'{{ . }}' in variables.judged
    ? variables.annotations['{{ . }}'].split(',').map(e, e.trim()) : []
{{- end -}}

{{/* CEL: the entries that are not of the form [namespace/]limit[=slots]. A key maps to an object name by replacing ':' with
'--', and that name is limited to 253 characters. Argument: a CEL list of entries. */}}
{{- define "sluice.grammar.invalidLimits" -}}
{{ . }}.filter(e, !(
      e.matches('^{{ include "sluice.grammar.key" . }}(=([1-9][0-9]{0,5}|1000000))?$')
      && e.substring(e.lastIndexOf('/') + 1).split('=')[0].replace(':', '--').size() <= 253))
{{- end -}}

{{- define "sluice.grammar.variables" -}}
# New or changed sluice.dev annotations.
- name: fresh
  expression: >-
    variables.annotations.filter(k, k.startsWith('sluice.dev/')
      && !(k in variables.before && variables.before[k] == variables.annotations[k]))
- name: tooLong
  expression: variables.fresh.filter(k, size(bytes(variables.annotations[k])) > 4096)
# Nothing below reads more than 4096 bytes of an annotation.
- name: judged
  expression: variables.fresh.filter(k, !(k in variables.tooLong))
- name: slots
  expression: >-
    {{ include "sluice.grammar.entries" "sluice.dev/slots" }}
- name: locks
  expression: >-
    {{ include "sluice.grammar.entries" "sluice.dev/locks" }}
- name: badSlots
  expression: >-
    {{ include "sluice.grammar.invalidLimits" "variables.slots" }}
- name: rates
  expression: >-
    {{ include "sluice.grammar.entries" "sluice.dev/rate-limits" }}
- name: badRates
  expression: >-
    {{ include "sluice.grammar.invalidLimits" "variables.rates" }}
# A limit cannot be in both slots and rate-limits. Both are read, because either may be the one that changed.
- name: slotNames
  expression: >-
    'sluice.dev/slots' in variables.annotations && size(variables.annotations['sluice.dev/slots']) <= 4096
    ? variables.annotations['sluice.dev/slots'].split(',').map(e, e.trim().split('=')[0]) : []
- name: rateEntries
  expression: >-
    'sluice.dev/rate-limits' in variables.annotations
    && size(variables.annotations['sluice.dev/rate-limits']) <= 4096
    ? variables.annotations['sluice.dev/rate-limits'].split(',').map(e, e.trim()) : []
- name: bothWays
  expression: >-
    variables.fresh.exists(k, k in ['sluice.dev/slots', 'sluice.dev/rate-limits'])
    && variables.slotNames.size() <= 64 && variables.rateEntries.size() <= 64
    ? variables.rateEntries.filter(e, e != '' && e.split('=')[0] in variables.slotNames) : []
# A mode can be the last segment of an entry, but never the last segment of a key.
- name: badLocks
  expression: >-
    variables.locks.filter(e, !(
      e.matches('^{{ include "sluice.grammar.key" . }}$')
      && !e.matches('(^|/)(shared|exclusive)$')
      && !e.matches('(^|[/:])(shared|exclusive):(shared|exclusive)$')
      && e.substring(e.lastIndexOf('/') + 1).replace(':', '--').size()
         - (e.endsWith(':shared') ? 8 : e.endsWith(':exclusive') ? 11 : 0) <= 253))
{{- end -}}

{{/* Regular expression for a non-empty label value. */}}
{{- define "sluice.grammar.labelValue" -}}
[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?
{{- end -}}

{{/* Regular expression for a worker name. It must match `worker::segment` in crates/api. */}}
{{- define "sluice.grammar.worker" -}}
({{ include "sluice.grammar.segment" . }}|{{ include "sluice.grammar.labelValue" . }})
{{- end -}}

{{/* Regular expression for one key segment. */}}
{{- define "sluice.grammar.segment" -}}
[a-z0-9]+([-.][a-z0-9]+)*
{{- end -}}

{{/*
CEL: a string, quoted and truncated for use in a message. Flags invisible characters, which would make an invalid value
look valid. Argument: a CEL expression for the string.
*/}}
{{- define "sluice.grammar.quoted" -}}
strings.quote({{ . }}.size() > 64 ? {{ . }}.substring(0, 64) + '...' : {{ . }}) + ({{ . }}.find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
{{- end -}}

{{/*
CEL: the total size of a pod's annotations in bytes. The API server allows 262144. Half of that is reserved for the
controller: the grant record for 192 leases with maximum-length names, plus the tokens and 256 slot names, fit in it.
Without that space it could neither raise the attempt nor record a grant. Argument: the variable name.
*/}}
{{- define "sluice.grammar.bytes" -}}
{{ . }}.map(k, size(bytes(k)) + size(bytes({{ . }}[k]))).sum()
{{- end -}}
{{- define "sluice.grammar.bytesMax" -}}
131072
{{- end -}}
{{- define "sluice.grammar.tooManyBytes" -}}
the annotations of this pod exceed {{ include "sluice.grammar.bytesMax" . }} bytes in total, which leaves too little space for
the Sluice controller's annotations; make them smaller, or move large data to a ConfigMap
{{- end -}}

{{/* CEL: why an entry's key is invalid, and what to write instead. Argument: a CEL expression for the entry. */}}
{{- define "sluice.grammar.keyCause" -}}
({{ . }} == '' ? 'it is empty; remove the comma, or the annotation if it has no entries'
      : {{ . }}.matches('^[^/=]*[.][^/=]*/')
      ? 'the part before "/" is not a namespace, which cannot contain "."; {{ include "sluice.grammar.nodeResource" . }}'
      : {{ . }}.matches('^{{ include "sluice.grammar.key" . }}(=|$)')
      ? 'it is too long; a name may have at most 253 characters, with each ":" counting as two'
      : {{ . }}.size() <= 253 && {{ . }}.matches('^([-a-z0-9]+/)?[a-z0-9]+((--|[-.:])[a-z0-9]+)*(=[0-9]+)?$')
        && {{ . }}.matches('--[^/]*$')
      ? '"--" is only for object names: write ' + {{ . }}.find('^.*/') + {{ . }}.find('[^/]*$').replace('--', ':')
      : 'use a-z and 0-9, separated by a single "-" or ".", with ":" between segments and "," between entries')
{{- end -}}

{{/* CEL: like keyCause, for an entry that can have a number of slots. */}}
{{- define "sluice.grammar.limitCause" -}}
({{ . }}.matches('^{{ include "sluice.grammar.key" . }}=') && !{{ . }}.matches('^[^=]*=([1-9][0-9]{0,5}|1000000)$')
      ? 'after "=", expected a whole number of slots from 1 to 1000000, without leading zeros'
        + ({{ . }}.matches('^(cpu|memory|ephemeral-storage)=') ? '; {{ include "sluice.grammar.nodeResource" . }}'
          : {{ . }}.matches('=.*/') ? '; set the rate in spec.decay of the limit' : '')
      : {{ include "sluice.grammar.keyCause" . }})
{{- end -}}

{{/* Advice that several messages share. */}}
{{- define "sluice.grammar.nodeResource" -}}
to request a resource of a node, use resources.limits in the container
{{- end -}}
{{- define "sluice.grammar.supported" -}}
supported annotations are sluice.dev/slots, locks, rate-limits, timeout, on-timeout, priority, if-missing and only-latest; set sluice.dev/worker as a label
{{- end -}}
{{- define "sluice.grammar.raisePriority" -}}
remove it and use a PriorityClass, or ask a cluster administrator to raise the chart value controller.maxPriority
{{- end -}}
{{- define "sluice.grammar.setAtCreation" -}}
set it in the pod template of the workload, or create a new pod with it
{{- end -}}

{{/* CEL: the highest priority that an annotation can request. Argument: a list of the root context and a CEL expression for
the pod's spec. Only a pod has the value of its PriorityClass. */}}
{{- define "sluice.priorityMax" -}}
{{- $max := (index . 0).Values.controller.maxPriority -}}
{{- if kindIs "invalid" $max -}}
{{ index . 1 }}.?priority.orValue(0)
{{- else -}}
[int({{ index . 1 }}.?priority.orValue(0)), {{ $max | int64 }}].max()
{{- end -}}
{{- end -}}

{{/* CEL: like sluice.hasOurs and at the same cost, but also true for a misspelt prefix such as sluice.io. */}}
{{- define "sluice.hasSimilar" -}}
(has({{ . }}) && {{ . }}.exists(k, k.startsWith('sluice')))
{{- end -}}

{{/* Regular expression for the keys that request slots or locks, and their likely misspellings. */}}
{{- define "sluice.grammar.similarKey" -}}
^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$
{{- end -}}

{{/* CEL: a pod's annotation key resembles one of Sluice's, but has no effect. It must match
crates/api/src/request/unknown.rs. Argument: a CEL expression for the key. */}}
{{- define "sluice.isUnknownKey" -}}
({{ . }}.startsWith('sluice.dev/') ? !({{ . }} in [{{ include "sluice.keys.request" . }}, 'sluice.dev/rules']) && !{{ include "sluice.isControllerKey" . }} : {{ . }}.matches('{{ include "sluice.grammar.similarKey" . }}'))
{{- end -}}

{{/* The validations. If .Exempt is set, it is a CEL condition under which they all pass. It also skips the messages,
which the API server evaluates even for a valid request. */}}
{{- define "sluice.grammar.validations" -}}
{{- $orPass := empty .Exempt | ternary "" (printf "%s || " .Exempt) -}}
{{- $orNoMessage := empty .Exempt | ternary "" (printf "%s ? '' : " .Exempt) -}}
- expression: >-
    {{ $orPass }}variables.tooLong.size() == 0
  messageExpression: >-
    {{ $orNoMessage }}'annotation ' + variables.tooLong[0] + ': too long; at most 4096 bytes are allowed'
- expression: >-
    {{ $orPass }}(variables.slots.size() <= 64 && variables.locks.size() <= 64 && variables.rates.size() <= 64)
  messageExpression: >-
    {{ $orNoMessage }}'annotation sluice.dev/'
    + (variables.slots.size() > 64 ? 'slots' : variables.locks.size() > 64 ? 'locks' : 'rate-limits') + ': has '
    + string(variables.slots.size() > 64 ? variables.slots.size()
      : variables.locks.size() > 64 ? variables.locks.size() : variables.rates.size())
    + ' entries; at most 64 are allowed'
- expression: >-
    {{ $orPass }}variables.badSlots.size() == 0
  messageExpression: >-
    {{ $orNoMessage }}'annotation sluice.dev/slots: entry ' + {{ include "sluice.grammar.quoted" "variables.badSlots[0]" }}
    + ' is not of the form [namespace/]limit[=slots], such as gpu, db=2 or licences/matlab: '
    + {{ include "sluice.grammar.limitCause" "variables.badSlots[0]" }}
- expression: >-
    {{ $orPass }}variables.badRates.size() == 0
  messageExpression: >-
    {{ $orNoMessage }}'annotation sluice.dev/rate-limits: entry ' + {{ include "sluice.grammar.quoted" "variables.badRates[0]" }}
    + ' is not of the form [namespace/]limit[=slots], such as api=3 or billing/api: '
    + {{ include "sluice.grammar.limitCause" "variables.badRates[0]" }}
- expression: >-
    {{ $orPass }}variables.bothWays.size() == 0
  messageExpression: >-
    {{ $orNoMessage }}'annotation sluice.dev/rate-limits: entry ' + {{ include "sluice.grammar.quoted" "variables.bothWays[0]" }}
    + ': the limit is also listed in sluice.dev/slots; a pod can either hold its slots or use it as a rate limit, not both'
- expression: >-
    {{ $orPass }}variables.badLocks.size() == 0
  messageExpression: >-
    {{ $orNoMessage }}'annotation sluice.dev/locks: entry ' + {{ include "sluice.grammar.quoted" "variables.badLocks[0]" }}
    + ' is not of the form [namespace/]lock[:shared|:exclusive], such as deploy or infra/schema:shared: '
    + (variables.badLocks[0].contains('=') ? 'a lock takes no slot count; use the name alone, or append ":shared"'
      : variables.badLocks[0].matches('(^|/)(shared|exclusive)$|(^|[/:])(shared|exclusive):(shared|exclusive)$')
      ? 'the last segment of a lock cannot be shared or exclusive: these are modes'
      : {{ include "sluice.grammar.keyCause" "variables.badLocks[0]" }})
- expression: >-
    {{ $orPass }}!('sluice.dev/timeout' in variables.judged)
    || (variables.annotations['sluice.dev/timeout'].matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$')
        && duration(variables.annotations['sluice.dev/timeout']) > duration('0s')
        && duration(variables.annotations['sluice.dev/timeout']) <= duration('8760h'))
  messageExpression: >-
    {{ $orNoMessage }}'annotation sluice.dev/timeout: '
    + {{ include "sluice.grammar.quoted" "variables.annotations['sluice.dev/timeout']" }}
    + ' is not a duration: expected up to four numbers with units h, m, s or ms, such as 1h30m, longer than 0s and at most 8760h'
- expression: >-
    {{ $orPass }}!('sluice.dev/on-timeout' in variables.judged)
    || variables.annotations['sluice.dev/on-timeout'] in ['Wait', 'Fail']
  messageExpression: >-
    {{ $orNoMessage }}'annotation sluice.dev/on-timeout: '
    + {{ include "sluice.grammar.quoted" "variables.annotations['sluice.dev/on-timeout']" }} + ' is neither Wait nor Fail'
- expression: >-
    {{ $orPass }}!('sluice.dev/if-missing' in variables.judged)
    || variables.annotations['sluice.dev/if-missing'] in ['Wait', 'Ignore']
  messageExpression: >-
    {{ $orNoMessage }}'annotation sluice.dev/if-missing: '
    + {{ include "sluice.grammar.quoted" "variables.annotations['sluice.dev/if-missing']" }}
    + ' is neither Wait nor Ignore'
- expression: >-
    {{ $orPass }}!('sluice.dev/only-latest' in variables.judged)
    || (variables.annotations['sluice.dev/only-latest'].matches('^{{ include "sluice.grammar.segment" . }}$')
        && variables.annotations['sluice.dev/only-latest'].size() <= 63)
  messageExpression: >-
    {{ $orNoMessage }}'annotation sluice.dev/only-latest: '
    + {{ include "sluice.grammar.quoted" "variables.annotations['sluice.dev/only-latest']" }}
    + ' is not a valid name: expected at most 63 characters a-z and 0-9, separated by a single "-" or ".", such as deploy-shop'
- expression: >-
    {{ $orPass }}!('sluice.dev/priority' in variables.judged)
    || (variables.annotations['sluice.dev/priority'].matches('^(0|-?[1-9][0-9]{0,9})$')
        && int(variables.annotations['sluice.dev/priority']) >= -2147483648
        && int(variables.annotations['sluice.dev/priority']) <= 2147483647)
  messageExpression: >-
    {{ $orNoMessage }}'annotation sluice.dev/priority: '
    + {{ include "sluice.grammar.quoted" "variables.annotations['sluice.dev/priority']" }}
    + ' is not a whole number from -2147483648 to 2147483647'
{{- end -}}
