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

{{/* The highest number of pods that run in parallel. Argument: the Job's spec. */}}
{{- define "sluice.job.parallelPods" -}}
[{{ . }}].map(spec,
        [int(spec.?parallelism.orValue(1)), int(spec.?completions.orValue(spec.?parallelism.orValue(1)))].min())[0]
{{- end -}}

{{/* The Job is Complete or Failed. */}}
{{- define "sluice.job.hasFinished" -}}
{{ . }}.?status.?conditions.orValue([]).exists(c, c.type in ['Failed', 'Complete'] && c.status == 'True')
{{- end -}}

{{/* CEL: an update lets an unfinished Job run more pods in parallel. An indexed Job's completions can change too. */}}
{{- define "sluice.job.addsPods" -}}
({{ include "sluice.job.parallelPods" "object.spec" }}
        > {{ include "sluice.job.parallelPods" "oldObject.spec" }}
        && !{{ include "sluice.job.hasFinished" "oldObject" }})
{{- end -}}

{{/* CEL: an update adds pods to a Job whose grant record is older than its field parallelPods. */}}
{{- define "sluice.job.outgrowsOldGrant" -}}
(['sluice.dev/granted', 'sluice.dev/slots'].all(k, k in oldObject.metadata.?annotations.orValue({}))
        && !oldObject.metadata.annotations['sluice.dev/granted'].contains('"parallelPods":')
        && {{ include "sluice.job.addsPods" . }})
{{- end -}}

{{- define "sluice.job.outgrowsSlotsMessage" -}}
this Job already has its slots, so more parallel pods than it was granted for would exceed the limit. Create a new Job with a
higher count in sluice.dev/slots; for a Job that scales, put the annotation in spec.template.metadata.annotations
{{- end -}}

{{/* CEL: the values of a numeric field in a grant record. Argument: a list of the field, and a CEL expression for the record. */}}
{{- define "sluice.job.recorded" -}}
{{ index . 1 }}.findAll('"{{ index . 0 }}":[0-9]{1,10}').map(field, int(field.split(':')[1]))
{{- end -}}

{{/* CEL: the count of each entry in sluice.dev/slots. Argument: a CEL expression for the annotations. */}}
{{- define "sluice.job.counts" -}}
{{ . }}[?'sluice.dev/slots'].orValue('').split(',').map(e, e.trim()).filter(e, e != '')
        .map(e, e.matches('=[0-9]{1,7}$') ? int(e.find('[0-9]+$')) : 1)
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
