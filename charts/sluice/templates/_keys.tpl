{{/*
Generated from crates/dev/src/annotation_table.rs; do not edit.
To update it, run `cargo run --bin sluice-dev`.

Each template is a sequence of CEL strings without brackets, so that several can be combined
into one list literal at no runtime cost.
*/}}

{{/* Annotations that request slots or locks. */}}
{{- define "sluice.keys.resources" -}}
'sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'
{{- end -}}

{{/* Annotations that determine what is granted; editing one raises the attempt. */}}
{{- define "sluice.keys.grantInputs" -}}
'sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/if-missing'
{{- end -}}

{{/* All request annotations. Users can edit them while the pod is waiting. */}}
{{- define "sluice.keys.request" -}}
'sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest'
{{- end -}}

{{/* Request annotations that are allowed in a pod template. */}}
{{- define "sluice.keys.template" -}}
'sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing'
{{- end -}}

{{/* Annotations that only the controller writes on a pod. */}}
{{- define "sluice.keys.controller" -}}
'sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'
{{- end -}}

{{/* Annotations that only the controller writes on a Job. */}}
{{- define "sluice.keys.jobController" -}}
'sluice.dev/attempt', 'sluice.dev/granted'
{{- end -}}

{{/* Prefix of the annotations with a pod's slot names, which only the controller writes. */}}
{{- define "sluice.keys.slotNamesPrefix" -}}
'sluice.dev/slot-names.'
{{- end -}}
