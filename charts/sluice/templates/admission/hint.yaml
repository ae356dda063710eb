{{- if .Values.admission.guards }}
# Warns about sluice.dev annotations and labels that have no effect, because the pods would silently run without their
# slots. kubectl prints the warning, and the object is still created. The "request" and "template" policies deny most
# typos. This policy covers the rest: pods created by users with the "bypass" verb, such as cluster administrators, and
# metadata outside a pod template. It also warns about a Job whose parallel pods would all share one slot, and
# about a scheduling gang whose pods request slots individually.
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
  - name: template
    expression: >-
      variables.kind == 'Pod' ? object
      : variables.kind == 'CronJob' ? object.spec.jobTemplate.spec.template : object.spec.template
  - name: annotations
    expression: variables.template.?metadata.?annotations.orValue({})
  - name: labels
    expression: variables.template.?metadata.?labels.orValue({})
  # The metadata of a CronJob's job template does not reach the pods either.
  - name: jobs
    expression: "variables.kind == 'CronJob' ? object.spec.jobTemplate.?metadata.orValue({}) : {}"
  - name: place
    expression: "(variables.kind == 'CronJob' ? 'spec.jobTemplate.' : '') + 'spec.template.metadata.'"
  - name: ofJob
    expression: >-
      variables.kind == 'Job' ? object.metadata.?annotations.orValue({}) : variables.jobs.?annotations.orValue({})
  - name: unknown
    expression: >-
      variables.annotations.filter(k, {{ include "sluice.isUnknownKey" "k" }})
      + (variables.kind == 'Pod' ? [] : (object.metadata.?annotations.orValue({}).map(k, k)
        + variables.jobs.?annotations.orValue({}).map(k, k)).filter(k, {{ include "sluice.isUnknownKey" "k" }}))
  - name: labelled
    expression: >-
      variables.labels.filter(k, k.startsWith('sluice.dev/') && !(k in ['sluice.dev/managed', 'sluice.dev/worker']))
  # A request on the Job rather than in its pod template covers all of its pods together.
  - name: wholeJob
    expression: >-
      variables.kind in ['Job', 'CronJob']
      && [{{ include "sluice.keys.resources" . }}].exists(k, k in variables.ofJob && !(k in variables.annotations))
  - name: parallelPods
    expression: >-
      [variables.kind == 'Job' ? object.spec : object.spec.jobTemplate.spec].map(job,
        [job.?parallelism.orValue(1), job.?completions.orValue(job.?parallelism.orValue(1))].min())[0]
  # The limits that a whole Job requests without a slot count. Later updates of a Job do not repeat the warning.
  - name: oneSlot
    expression: >-
      variables.wholeJob && 'sluice.dev/slots' in variables.ofJob && variables.parallelPods > 1
      && (variables.kind == 'CronJob' || request.operation == 'CREATE'
        || object.spec.?parallelism != oldObject.spec.?parallelism)
      ? variables.ofJob['sluice.dev/slots'].split(',').map(e, e.trim()).filter(e, e.matches('^[-a-z0-9./:]{1,320}$')) : []
  # The "gate" policy has already removed the slot names, but the managed fields record that the user set them. A copy of a
  # granted pod also had a grant record.
  - name: written
    expression: >-
      variables.kind != 'Pod' ? []
      : dyn(object.metadata).?managedFields[?0].?fieldsV1[?'f:metadata'][?'f:annotations'].orValue({}).map(k, k)
  - name: chosenNames
    expression: >-
      'f:sluice.dev/granted' in variables.written ? []
      : variables.written.filter(k, k.startsWith('f:' + {{ include "sluice.keys.slotNamesPrefix" . }})).map(k, k.substring(2))
  # The controller's annotations and label remain on a Job after its request is removed.
  - name: forJobs
    expression: >-
      [{{ include "sluice.keys.jobController" . }}, 'sluice.dev/managed']
      + (variables.wholeJob ? [{{ include "sluice.keys.request" . }}, 'sluice.dev/worker'] : [])
  # Tools often write the same annotations and labels on a workload and on its template, which is harmless.
  - name: outside
    expression: >-
      variables.kind == 'Pod' ? []
      : object.metadata.?annotations.orValue({}).filter(k, k.startsWith('sluice.dev/') && !(k in variables.annotations)
          && !(k in variables.unknown) && !(variables.kind == 'Job' && k in variables.forJobs))
        + variables.jobs.?annotations.orValue({}).filter(k, k.startsWith('sluice.dev/') && !(k in variables.annotations)
          && !(k in variables.unknown) && !(k in variables.forJobs))
  - name: outsideLabels
    expression: >-
      variables.kind == 'Pod' ? []
      : object.metadata.?labels.orValue({}).filter(k, k.startsWith('sluice.dev/') && !(k in variables.labels)
          && !(variables.kind == 'Job' && k in variables.forJobs))
        + variables.jobs.?labels.orValue({}).filter(k, k.startsWith('sluice.dev/') && !(k in variables.labels)
          && !(k in variables.forJobs))
  # These fields exist only on servers with the feature gates GenericWorkload and WorkloadWithJob.
  - name: inGang
    expression: >-
      [{{ include "sluice.keys.resources" . }}].exists(k, k in variables.annotations)
      && (dyn(variables.template).spec.?schedulingGroup.hasValue()
        || variables.kind in ['Job', 'CronJob']
          && dyn(variables.kind == 'Job' ? object.spec : object.spec.jobTemplate.spec).?scheduling.?schedulingPolicy.?gang.hasValue())
  validations:
  - expression: variables.unknown.size() == 0
    messageExpression: >-
      'annotation ' + variables.unknown[0] + ' is unknown and has no effect; {{ include "sluice.grammar.supported" . }}'
  - expression: variables.chosenNames.size() == 0
    messageExpression: >-
      'annotation ' + variables.chosenNames[0] + ' was removed: a pod gets any free name and cannot choose one. Remove it'
      + ' from the manifest; to select a particular resource, give that resource a separate limit or lock'
  - expression: variables.oneSlot.size() == 0
    messageExpression: >-
      'up to ' + string(variables.parallelPods) + ' pods of this Job run in parallel on one slot of ' + variables.oneSlot[0]
      + ': for one slot per pod, move the annotation to ' + variables.place + 'annotations, or write '
      + variables.oneSlot[0] + '=' + string(variables.parallelPods) + ' to start the pods together. If they do share one'
      + ' slot, write ' + variables.oneSlot[0] + '=1'
  - expression: "!variables.inGang"
    message: >-
      Sluice grants slots to each pod separately, but the scheduler starts the pods of a gang only together, so gangs
      that each hold some of the slots can wait forever. If this scheduling group is a gang, request all of its slots in
      the annotations of a Job, and none in the pod template
  - expression: variables.labelled.size() == 0
    messageExpression: >-
      'label ' + variables.labelled[0] + (variables.labelled[0] in [{{ include "sluice.keys.request" . }}]
        ? ' has no effect: use annotations to request slots and locks'
        : ' has a prefix that is reserved for Sluice: use annotations to request slots and locks, and sluice.dev/worker or your own prefix for perWorker.podLabel')
  - expression: >-
      !(variables.kind in ['Deployment', 'ReplicaSet'])
      || variables.annotations[?'sluice.dev/on-timeout'].orValue('') != 'Fail'
    messageExpression: >-
      'sluice.dev/on-timeout: Fail leaves a failed pod behind on every timeout, because a ' + variables.kind
      + ' replaces failed pods without deleting them; remove the annotation to keep the pods waiting'
  - expression: variables.outside.size() == 0
    messageExpression: >-
      'annotation ' + variables.outside[0] + ' has no effect outside the pod template: move it to '
      + variables.place + 'annotations of this ' + variables.kind
  - expression: variables.outsideLabels.size() == 0
    messageExpression: >-
      'label ' + variables.outsideLabels[0] + ' has no effect outside the pod template: move it to ' + variables.place
      + (variables.outsideLabels[0] == 'sluice.dev/worker' ? 'labels' : 'annotations') + ' of this ' + variables.kind
---
{{ include "sluice.binding" (list . "hint" "Warn") }}
{{- end }}
