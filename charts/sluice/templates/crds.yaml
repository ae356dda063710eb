{{- /* The CRDs are templates because Helm never upgrades its crds/ folder. files/crds holds copies of crds/ (a test
compares them). They are read as data so that braces in descriptions are not interpreted. */ -}}
{{- if .Values.crds.install }}
{{- range $path, $_ := .Files.Glob "files/crds/*.yaml" }}
{{- $crd := $.Files.Get $path | fromYaml }}
{{- if $.Values.crds.keep }}
{{- $_ := set $crd.metadata "annotations" (merge (dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false") (default dict $crd.metadata.annotations)) }}
{{- end }}
{{- $_ := set $crd.metadata "labels" (merge (include "sluice.labels" $ | fromYaml) (default dict $crd.metadata.labels)) }}
---
{{ toYaml $crd }}
{{- end }}
{{- end }}
