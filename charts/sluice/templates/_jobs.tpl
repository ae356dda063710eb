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

{{/* CEL: an update lets a Job run more pods on the slots that it was granted. An indexed Job's completions can change too. */}}
{{- define "sluice.job.outgrowsSlots" -}}
(['sluice.dev/granted', 'sluice.dev/slots'].all(k, k in oldObject.metadata.?annotations.orValue({}))
        && (object.spec.?parallelism.orValue(1) > oldObject.spec.?parallelism.orValue(1)
          || {{ include "sluice.job.parallelPods" "object.spec" }}
          > {{ include "sluice.job.parallelPods" "oldObject.spec" }})
        && !{{ include "sluice.job.hasFinished" "oldObject" }})
{{- end -}}
{{- define "sluice.job.outgrowsSlotsMessage" -}}
this Job already has its slots, so the pods that a higher parallelism adds would exceed the limit. Create a new Job with a
higher count in sluice.dev/slots; for a Job that scales, put the annotation in spec.template.metadata.annotations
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
