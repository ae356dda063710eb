{{- if .Values.admission.guards }}
# Warns about annotations on an Argo Workflow or a JobSet that do not reach the pods, because the pods would silently
# run without their slots. It denies nothing, and has no effect if these tools are not installed.
#
# These tools do not forward warnings about the Jobs and pods that they create, so the warning is issued for the parent
# object.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-tool-hint
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    {{- include "sluice.matchAll" . | nindent 4 }}
    resourceRules:
    # Only creation is checked, because Argo rewrites the whole Workflow, which can be large, whenever a step starts or
    # finishes.
    - apiGroups: [argoproj.io]
      apiVersions: ["*"]
      operations: [CREATE]
      resources: [workflows]
      scope: "*"
    - apiGroups: [argoproj.io]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE]
      resources: [cronworkflows, workflowtemplates, clusterworkflowtemplates]
      scope: "*"
    - apiGroups: [jobset.x-k8s.io]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE]
      resources: [jobsets]
      scope: "*"
  matchConditions:
  # A CronWorkflow copies its annotations to its Workflows, and its controller ignores warnings.
  - name: written-by-its-user
    expression: >-
      !object.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false))
      && {{ include "sluice.serves" . }}
  variables:
  - name: requestKeys
    expression: "[{{ include "sluice.keys.resources" . }}]"
  - name: isJobSet
    expression: request.kind.kind == 'JobSet'
  - name: workflow
    expression: "request.kind.kind == 'CronWorkflow' ? object.spec.workflowSpec : object.spec"
  # Argo ignores the metadata of these types of template, which have no pod.
  - name: podlessTypes
    expression: "['steps', 'dag', 'suspend', 'http', 'plugin']"
  # The annotations of each pod template in the object.
  - name: podAnnotations
    expression: >-
      variables.isJobSet
      ? object.spec.?replicatedJobs.orValue([]).map(j, j.template.spec.template.?metadata.?annotations.orValue({}))
      : [variables.workflow.?podMetadata.?annotations.orValue({})]
        + variables.workflow.?templates.orValue([]).filter(t, !variables.podlessTypes.exists(field, field in t))
          .map(t, t.?metadata.?annotations.orValue({}))
  # Tools often write the same annotations on an object and on its pods, which is harmless.
  - name: misplacedKeys
    expression: >-
      variables.requestKeys.filter(k, k in object.metadata.?annotations.orValue({}) && !variables.podAnnotations.exists(p, k in p))
  - name: annotatedJobs
    expression: >-
      !variables.isJobSet ? []
      : object.spec.?replicatedJobs.orValue([]).filter(j, variables.requestKeys.exists(k,
          k in j.template.?metadata.?annotations.orValue({}))
        && !variables.requestKeys.exists(k, k in j.template.spec.template.?metadata.?annotations.orValue({})))
  # The start of the warning for each template that has a request but no pod.
  - name: podlessRequests
    expression: >-
      variables.isJobSet ? []
      : variables.workflow.?templates.orValue([])
        .filter(t, variables.requestKeys.exists(k, k in t.?metadata.?annotations.orValue({}))
          && variables.podlessTypes.exists(field, field in t))
        .map(t, 'annotation ' + variables.requestKeys.filter(k, k in t.metadata.annotations)[0] + ' has no effect on the '
          + variables.podlessTypes.filter(field, field in t)[0] + ' template ' + strings.quote(t.?name.orValue('')))
  validations:
  - expression: variables.misplacedKeys.size() == 0
    messageExpression: >-
      'annotation ' + variables.misplacedKeys[0] + ' has no effect on a ' + request.kind.kind + ': move it to '
      + (variables.isJobSet ? 'spec.replicatedJobs[].template.spec.template.metadata.annotations'
        : (request.kind.kind == 'CronWorkflow' ? 'spec.workflowSpec.' : 'spec.')
          + 'templates[].metadata.annotations of a container or script template, so that each of its pods waits for its own slots')
  - expression: variables.podlessRequests.size() == 0
    messageExpression: >-
      variables.podlessRequests[0] + ', which has no pod: move it to a container or script template, so that each of its'
      + ' pods waits for its own slots'
  - expression: variables.annotatedJobs.size() == 0
    messageExpression: >-
      'the JobSet starts its Jobs itself, so the sluice.dev annotations on the Job ' + variables.annotatedJobs[0].name
      + ' have no effect: move them to template.spec.template.metadata.annotations, so that each pod waits for its own slots'
---
{{ include "sluice.binding" (list . "tool-hint" "Warn") }}
{{- end }}
