{{/*
CEL predicates for Jobs that request slots as a whole. The argument is the object to test: "object" or "oldObject". They
must match src/controller/translate/job.rs; tests/data/cases/jobs.yaml is run against both.
*/}}

{{/* The Job requests slots as a whole. False if its pod template also has a request, if Kueue manages it, or if it has
a controller other than a CronJob. */}}
{{- define "sluice.job.requestsSlots" -}}
([{{ include "sluice.keys.resources" . }}].exists(k, k in {{ . }}.metadata.?annotations.orValue({}))
        && ![{{ include "sluice.keys.resources" . }}].exists(k, k in {{ . }}.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in {{ . }}.metadata.?labels.orValue({}))
        && !{{ . }}.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))
{{- end -}}

{{/* The Job requests slots as a whole, and has the label by which the controller watches it. */}}
{{- define "sluice.job.managed" -}}
({{ . }}.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
        && {{ include "sluice.job.requestsSlots" . }})
{{- end -}}

{{/* CEL: an unchanged manifest with `suspend: true` is being reapplied to a Job that has its slots. An edit, a patch or a
changed manifest still suspends the Job. */}}
{{- define "sluice.job.reappliesSuspend" -}}
('sluice.dev/granted' in oldObject.metadata.?annotations.orValue({})
        && !oldObject.spec.?suspend.orValue(false) && object.spec.?suspend.orValue(false)
        && {{ include "sluice.reapplies" `"suspend":true` }})
{{- end -}}

{{/* The Job is waiting for slots: it is suspended and has no grant record. */}}
{{- define "sluice.job.waits" -}}
({{ . }}.spec.?suspend.orValue(false)
        && {{ . }}.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
        && !('sluice.dev/granted' in {{ . }}.metadata.?annotations.orValue({}))
        && {{ include "sluice.job.requestsSlots" . }})
{{- end -}}
