{{/*
Whole Jobs in CEL. The argument of each is the object to judge: "object" or "oldObject".
src/controller/translate/job.rs says the same; tests/cases/jobs.yaml is run against both.
*/}}

{{/* The Job asks for slots as a whole. It does not where its pod template asks too, where Kueue starts it, or where it has a
controller that is no CronJob. */}}
{{- define "sluice.job.asks" -}}
([{{ include "sluice.keys.resources" . }}].exists(k, k in {{ . }}.metadata.?annotations.orValue({}))
        && ![{{ include "sluice.keys.resources" . }}].exists(k, k in {{ . }}.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in {{ . }}.metadata.?labels.orValue({}))
        && !{{ . }}.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))
{{- end -}}

{{/* The Job requests slots as a whole, and has the label by which the controller watches it. */}}
{{- define "sluice.job.managed" -}}
({{ . }}.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
        && {{ include "sluice.job.asks" . }})
{{- end -}}

{{/* CEL: an unchanged manifest with `suspend: true` is applied again, as kubectl and Argo CD do, to a Job that has its slots. The
annotation in which both store the manifest says so. An edit, a patch or a changed manifest suspends the Job. */}}
{{- define "sluice.job.again" -}}
('sluice.dev/granted' in oldObject.metadata.?annotations.orValue({})
        && !oldObject.spec.?suspend.orValue(false) && object.spec.?suspend.orValue(false)
        && oldObject.metadata.annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('').contains('"suspend":true')
        && object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration']
          == oldObject.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration']
        && request.?options.?fieldManager.orValue('').matches('^(kubectl-client-side-apply$|argocd)'))
{{- end -}}

{{/* Sluice holds the Job back: it is suspended, and has no record of a grant. */}}
{{- define "sluice.job.waits" -}}
({{ . }}.spec.?suspend.orValue(false)
        && {{ . }}.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
        && !('sluice.dev/granted' in {{ . }}.metadata.?annotations.orValue({}))
        && {{ include "sluice.job.asks" . }})
{{- end -}}
