{{- /* The warnings of _hints.tpl, in the order in which kubectl prints them. */}}
{{- $variables := list }}
{{- $validations := list }}
{{- range list
  "unknownAnnotation" "chosenSlotName" "sharedSlot" "countAsWorker" "schedulingGroup" "deadlockedRollout" "reservedLabel"
  "failedReplicas" "misplacedAnnotation" "missingTimeout" "optionWithoutRequest" "loweredPriority" "misplacedLabel" }}
{{- /* Split as text, because parsing the YAML would drop its comments and line breaks from the manifest. */}}
{{- $parts := include (printf "sluice.hint.%s" .) $ | trimPrefix "\nvariables:" | splitList "\nvalidations:" }}
{{- $variables = append $variables (first $parts) }}
{{- $validations = append $validations (last $parts) }}
{{- end }}
{{- if .Values.admission.guards }}
# Warns about the mistakes that the "request" and "template" policies do not deny, because they are already stored or the
# object is restored from a backup. It also warns about requests that are valid, but probably do not do what their user
# intends. kubectl prints the warning, and the write succeeds.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-hint
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    {{- include "sluice.matchAll" . | nindent 4 }}
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [CREATE]
      resources: [pods]
      scope: "*"
    - apiGroups: [apps]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [deployments, statefulsets, daemonsets, replicasets]
      scope: "*"
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [jobs, cronjobs]
      scope: "*"
  matchConditions:
  # Skips objects that have a controller, as most pods do: a Deployment copies its annotations to its ReplicaSets, and
  # controllers ignore warnings. The remaining checks skip objects that do not use Sluice.
  - name: written-by-its-user
    expression: >-
      !(has(object.metadata.ownerReferences) && object.metadata.ownerReferences.exists(o, o.?controller.orValue(false)))
      && (request.kind.kind == 'Pod'
        ? {{ include "sluice.hasSimilar" "object.metadata.annotations" }}
          || {{ include "sluice.hasOurs" "object.metadata.labels" }}
        : {{ include "sluice.mistakes.places" . }}.exists(place, has(place.metadata)
          && ({{ include "sluice.hasSimilar" "place.metadata.annotations" }}
            || {{ include "sluice.hasOurs" "place.metadata.labels" }})))
      && {{ include "sluice.serves" . }}
  variables:
  {{- include "sluice.mistakes.variables" . | nindent 2 }}
  # The denial already gives the cause.
  - name: isDenied
    expression: >-
      {{- range $index, $name := include "sluice.mistakes.names" . | fromJsonArray }}
      {{ if $index }}|| {{ end }}variables.new_{{ $name }}.size() > 0
      {{- end }}
  {{- join "" $variables | trim | nindent 2 }}
  validations:
  {{- join "" $validations | trim | nindent 2 }}
---
{{ include "sluice.binding" (list . "hint" "Warn") }}
{{- end }}
