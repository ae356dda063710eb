{{- /* The warnings of _hints.tpl, in the order in which kubectl prints them. */}}
{{- $variables := list }}
{{- $validations := list }}
{{- range list
  "unknownAnnotation" "chosenSlotName" "sharedSlot" "countAsWorker" "schedulingGroup" "deadlockedRollout" "reservedLabel"
  "failedReplicas" "misplacedAnnotation" "optionWithoutRequest" "loweredPriority" "misplacedLabel" }}
{{- /* Split as text, because parsing the YAML would drop its comments and line breaks from the manifest. */}}
{{- $parts := include (printf "sluice.hint.%s" .) $ | trimPrefix "\nvariables:" | splitList "\nvalidations:" }}
{{- $variables = append $variables (first $parts) }}
{{- $validations = append $validations (last $parts) }}
{{- end }}
{{- if .Values.admission.guards }}
# Warns about sluice.dev annotations and labels that have no effect, because the pods would silently run without their
# slots. kubectl prints the warning, and the object is still created. The "request" and "template" policies deny most
# typos. This policy covers the rest: pods created by users with the "bypass" verb, such as cluster administrators, and
# metadata outside a pod template. It also warns about requests that are valid, but probably do not do what their user
# intends.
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
  # controllers ignore warnings. The remaining checks skip pods that do not use Sluice.
  - name: written-by-its-user
    expression: >-
      !(has(object.metadata.ownerReferences) && object.metadata.ownerReferences.exists(o, o.?controller.orValue(false)))
      && (request.kind.kind != 'Pod'
        || {{ include "sluice.hasSimilar" "object.metadata.annotations" }}
        || {{ include "sluice.hasOurs" "object.metadata.labels" }})
      && {{ include "sluice.serves" . }}
  variables:
  - name: kind
    expression: request.kind.kind
  - name: podTemplate
    expression: >-
      variables.kind == 'Pod' ? object
      : variables.kind == 'CronJob' ? object.spec.jobTemplate.spec.template : object.spec.template
  - name: podAnnotations
    expression: variables.podTemplate.?metadata.?annotations.orValue({})
  - name: podLabels
    expression: variables.podTemplate.?metadata.?labels.orValue({})
  # The metadata of a CronJob's job template does not reach the pods either.
  - name: jobTemplateMetadata
    expression: "variables.kind == 'CronJob' ? object.spec.jobTemplate.?metadata.orValue({}) : {}"
  - name: podMetadataPath
    expression: "(variables.kind == 'CronJob' ? 'spec.jobTemplate.' : '') + 'spec.template.metadata.'"
  - name: jobAnnotations
    expression: >-
      variables.kind == 'Job' ? object.metadata.?annotations.orValue({}) : variables.jobTemplateMetadata.?annotations.orValue({})
  # A request on the Job rather than in its pod template covers all of its pods together.
  - name: job
    expression: "variables.kind == 'CronJob' ? object.spec.jobTemplate : object"
  - name: isWholeJob
    expression: >-
      {{ include "sluice.hint.hasJobSpec" . }} && has(variables.job.metadata) && {{ include "sluice.job.requestsSlots" "variables.job" }}
  - name: jobMetadataPath
    expression: "(variables.kind == 'CronJob' ? 'spec.jobTemplate.' : '') + 'metadata.'"
  # The only annotations that the controller reads.
  - name: effective
    expression: "variables.isWholeJob ? variables.jobAnnotations : variables.podAnnotations"
  - name: hasRequest
    expression: >-
      [{{ include "sluice.keys.resources" . }}].exists(k, k in variables.effective)
  # An error for kinds other than Job and CronJob.
  - name: parallelPods
    expression: >-
      [{{ include "sluice.hint.jobSpec" . }}].map(job,
        [job.?parallelism.orValue(1), job.?completions.orValue(job.?parallelism.orValue(1))].min())[0]
  {{- join "" $variables | trim | nindent 2 }}
  validations:
  {{- join "" $validations | trim | nindent 2 }}
---
{{ include "sluice.binding" (list . "hint" "Warn") }}
{{- end }}
