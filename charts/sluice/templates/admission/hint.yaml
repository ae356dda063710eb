{{- if .Values.admission.guards }}
# Warns about annotations and labels of sluice.dev that have no effect, because the pods would silently run without their
# slots. kubectl prints the warning, and the object is created. The policies "request" and "template" refuse most typing
# errors. This policy covers what they allow: pods of holders of the verb "bypass", such as cluster administrators, and
# everything outside a pod template.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-hint
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [CREATE]
      resources: [pods]
    - apiGroups: [apps]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [deployments, statefulsets, daemonsets, replicasets]
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [jobs, cronjobs]
  matchConditions:
  # Most pods have a controller: a Deployment copies its annotations to its ReplicaSets, and warnings to a controller are not
  # read. The rest spares the server pods that have nothing to do with Sluice.
  - name: written-by-its-user
    expression: >-
      !(has(object.metadata.ownerReferences) && object.metadata.ownerReferences.exists(o, o.?controller.orValue(false)))
      && (request.kind.kind != 'Pod'
        || {{ include "sluice.hasOurs" "object.metadata.annotations" }}
        || {{ include "sluice.hasOurs" "object.metadata.labels" }})
      && {{ include "sluice.serves" . }}
  variables:
  - name: kind
    expression: request.kind.kind
  - name: template
    expression: >-
      variables.kind == 'Pod' ? object
      : variables.kind == 'CronJob' ? object.spec.jobTemplate.spec.template : object.spec.template
  - name: annotations
    expression: variables.template.?metadata.?annotations.orValue({})
  - name: labels
    expression: variables.template.?metadata.?labels.orValue({})
  # The metadata that a CronJob gives its Jobs does not reach the pods either.
  - name: jobs
    expression: "variables.kind == 'CronJob' ? object.spec.jobTemplate.?metadata.orValue({}) : {}"
  - name: place
    expression: "(variables.kind == 'CronJob' ? 'spec.jobTemplate.' : '') + 'spec.template.metadata.'"
  - name: unknown
    expression: >-
      variables.annotations.filter(k, k.startsWith('sluice.dev/') && !(k in [{{ include "sluice.keys.request" . }}, {{ include "sluice.keys.controller" . }}]))
  - name: labelled
    expression: >-
      variables.labels.filter(k, k.startsWith('sluice.dev/') && !(k in ['sluice.dev/managed', 'sluice.dev/worker']))
  # A Job that asks itself, and not in its pod template, asks for all of its pods together.
  - name: wholeJob
    expression: >-
      variables.kind in ['Job', 'CronJob']
      && [{{ include "sluice.keys.resources" . }}].exists(k,
        k in (variables.kind == 'Job' ? object.metadata.?annotations.orValue({}) : variables.jobs.?annotations.orValue({}))
        && !(k in variables.annotations))
  # What the controller has written stays on a Job whose request is removed.
  - name: forJobs
    expression: >-
      [{{ include "sluice.keys.jobController" . }}, 'sluice.dev/managed']
      + (variables.wholeJob ? [{{ include "sluice.keys.request" . }}, 'sluice.dev/worker'] : [])
  # Tools write the same annotations and labels on a workload and on its template: these are right.
  - name: outside
    expression: >-
      variables.kind == 'Pod' ? []
      : object.metadata.?annotations.orValue({}).filter(k, k.startsWith('sluice.dev/') && !(k in variables.annotations)
          && !(variables.kind == 'Job' && k in variables.forJobs))
        + variables.jobs.?annotations.orValue({}).filter(k, k.startsWith('sluice.dev/') && !(k in variables.annotations)
          && !(k in variables.forJobs))
  - name: outsideLabels
    expression: >-
      variables.kind == 'Pod' ? []
      : object.metadata.?labels.orValue({}).filter(k, k.startsWith('sluice.dev/') && !(k in variables.labels)
          && !(variables.kind == 'Job' && k in variables.forJobs))
        + variables.jobs.?labels.orValue({}).filter(k, k.startsWith('sluice.dev/') && !(k in variables.labels)
          && !(k in variables.forJobs))
  validations:
  - expression: variables.unknown.size() == 0
    messageExpression: >-
      'annotation ' + variables.unknown[0] + ' is unknown and has no effect; a pod may ask with sluice.dev/slots, locks,'
      + ' rate-limits, timeout, on-timeout, priority, if-missing and only-latest'
  - expression: variables.labelled.size() == 0
    messageExpression: >-
      'label ' + variables.labelled[0] + ' has no effect: a pod asks for slots and locks with annotations'
  - expression: >-
      !(variables.kind in ['Deployment', 'ReplicaSet'])
      || variables.annotations[?'sluice.dev/on-timeout'].orValue('') != 'Fail'
    messageExpression: >-
      'sluice.dev/on-timeout: Fail leaves a failed pod behind at each time-out, as a ' + variables.kind
      + ' replaces such pods and does not delete them; leave the annotation out, and the pods go on waiting'
  - expression: variables.outside.size() == 0
    messageExpression: >-
      'annotation ' + variables.outside[0] + ' has no effect outside the pod template: write it into '
      + variables.place + 'annotations of this ' + variables.kind
  - expression: variables.outsideLabels.size() == 0
    messageExpression: >-
      'label ' + variables.outsideLabels[0] + ' has no effect outside the pod template: write it into ' + variables.place
      + (variables.outsideLabels[0] == 'sluice.dev/worker' ? 'labels' : 'annotations') + ' of this ' + variables.kind
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "sluice.fullname" . }}-hint
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  policyName: {{ include "sluice.fullname" . }}-hint
  validationActions: [Warn]
{{- end }}
