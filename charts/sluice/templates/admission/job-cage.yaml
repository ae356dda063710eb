{{- if .Values.admission.guards }}
# Least-privilege rules for Sluice's service accounts. RBAC can only grant "patch jobs", which includes changing images.
# The controller and the uninstall hook can change a Job's sluice.dev/managed label and, while the Job is waiting for
# slots:
#
# - sluice.dev annotations and `suspend`;
# - `parallelism` to 0 and `activeDeadlineSeconds` to 1 after the Job has timed out, so that it fails without creating a
#   pod.
#
# Other policies and webhooks can mutate Sluice's writes. So a write to a Job that requests slots can also add labels
# and finalizers, and add or change annotations, outside sluice.dev. This includes the pod template of a waiting Job,
# because pod policies often mutate workloads too. Existing entries must be preserved.
#
# These rules apply in every namespace, served or not.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-job-cage
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    {{- include "sluice.matchAll" . | nindent 4 }}
    resourceRules:
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [jobs, jobs/status]
      scope: "*"
  matchConditions:
  - name: our-accounts
    expression: >-
      request.userInfo.username in [{{ include "sluice.controllerUser" . | squote }}, {{ include "sluice.cleanupUser" . | squote }}]
  variables:
  - name: wasWaiting
    expression: >-
      {{ include "sluice.job.waits" "oldObject" }}
  - name: hasTimedOut
    expression: variables.wasWaiting && oldObject.metadata.?annotations[?'sluice.dev/attempt'].orValue('') == 'timed-out'
  - name: annotations
    expression: object.metadata.?annotations.orValue({})
  - name: oldAnnotations
    expression: oldObject.metadata.?annotations.orValue({})
  - name: labels
    expression: object.metadata.?labels.orValue({})
  - name: oldLabels
    expression: oldObject.metadata.?labels.orValue({})
  # Sluice's accounts cannot make this true for another Job: they can write sluice.dev annotations only while a Job is
  # waiting.
  - name: usesSluice
    expression: variables.oldAnnotations.exists(k, k.startsWith('sluice.dev/'))
  # dyn allows comparing key by key, which also covers fields added by future Kubernetes versions.
  - name: metadata
    expression: dyn(object.metadata)
  - name: oldMetadata
    expression: dyn(oldObject.metadata)
  - name: spec
    expression: dyn(object.spec)
  - name: oldSpec
    expression: dyn(oldObject.spec)
  # The API server maintains the last three.
  - name: writableMetadata
    expression: "['annotations', 'labels', 'finalizers', 'managedFields', 'resourceVersion', 'generation']"
  - name: writableSpec
    expression: "variables.hasTimedOut ? ['suspend', 'parallelism', 'activeDeadlineSeconds'] : variables.wasWaiting ? ['suspend'] : []"
  - name: podMetadata
    expression: dyn(object.spec.template).?metadata.orValue({})
  - name: oldPodMetadata
    expression: dyn(oldObject.spec.template).?metadata.orValue({})
  # Whether the only changes to the pod template are added labels, and added or changed annotations. Limited to waiting
  # Jobs, because the API server rejects such changes later.
  - name: onlyAddsPodMetadata
    expression: >-
      variables.wasWaiting && variables.spec.template.?spec == variables.oldSpec.template.?spec
      && variables.podMetadata.all(k, k in ['annotations', 'labels']
           || (k in variables.oldPodMetadata && variables.podMetadata[k] == variables.oldPodMetadata[k]))
      && variables.oldPodMetadata.all(k, k in variables.podMetadata)
      && variables.podMetadata.?labels.orValue({}).all(k, k in variables.oldPodMetadata.?labels.orValue({})
           ? variables.podMetadata.labels[k] == variables.oldPodMetadata.labels[k] : !k.startsWith('sluice.dev/'))
      && variables.oldPodMetadata.?labels.orValue({}).all(k, k in variables.podMetadata.?labels.orValue({}))
      && variables.podMetadata.?annotations.orValue({}).all(k, !k.startsWith('sluice.dev/')
           || (k in variables.oldPodMetadata.?annotations.orValue({})
              && variables.podMetadata.annotations[k] == variables.oldPodMetadata.annotations[k]))
      && variables.oldPodMetadata.?annotations.orValue({}).all(k, k in variables.podMetadata.?annotations.orValue({}))
  validations:
  - expression: request.?subResource.orValue('') == ''
    message: Sluice's service account may not write the status of a Job
    reason: Forbidden
  - expression: >-
      variables.metadata.all(k, k in variables.writableMetadata
        || (k in variables.oldMetadata && variables.metadata[k] == variables.oldMetadata[k]))
      && variables.oldMetadata.all(k, k in variables.writableMetadata || k in variables.metadata)
    message: Sluice's service account may not change this part of a Job's metadata
    reason: Forbidden
  - expression: >-
      variables.annotations.all(k, (k in variables.oldAnnotations && variables.annotations[k] == variables.oldAnnotations[k])
        || (k.startsWith('sluice.dev/') ? variables.wasWaiting : variables.usesSluice))
      && variables.oldAnnotations.all(k, (variables.wasWaiting && k.startsWith('sluice.dev/')) || k in variables.annotations)
    message: >-
      Sluice's service account may only change sluice.dev annotations, and only while the Job is waiting for slots.
      Other policies may add or change annotations in its requests, but not remove any
    reason: Forbidden
  # The API server copies the pod template's labels to a Job that has none, which happens when Sluice removes the only
  # label.
  - expression: >-
      variables.labels.all(k, k == 'sluice.dev/managed'
        || (k in variables.oldLabels ? variables.labels[k] == variables.oldLabels[k]
            : (variables.usesSluice && !k.startsWith('sluice.dev/'))
              || object.spec.template.?metadata.?labels[?k].orValue('') == variables.labels[k]))
      && variables.oldLabels.all(k, k == 'sluice.dev/managed' || k in variables.labels)
    messageExpression: >-
      "Sluice's service account may only change the label sluice.dev/managed. Other policies may add labels in its requests, but not change "
      + (variables.labels.filter(k, k in variables.oldLabels && variables.labels[k] != variables.oldLabels[k])
         + variables.oldLabels.filter(k, !(k in variables.labels))).filter(k, k != 'sluice.dev/managed').join(', ')
      + {{ include "sluice.cage.others" . }}
    message: Sluice's service account may only change the label sluice.dev/managed
    reason: Forbidden
  - expression: >-
      object.metadata.?finalizers.orValue([]).all(f, f in oldObject.metadata.?finalizers.orValue([])
        || (variables.usesSluice && !f.startsWith('sluice.dev/')))
      && oldObject.metadata.?finalizers.orValue([]).all(f, f in object.metadata.?finalizers.orValue([]))
    message: >-
      Sluice's service account may not change the finalizers of a Job. Other policies may add finalizers in its requests,
      but not remove any
    reason: Forbidden
  - expression: >-
      variables.spec.all(k, k in variables.writableSpec
        || (k in variables.oldSpec && variables.spec[k] == variables.oldSpec[k])
        || (k == 'template' && variables.onlyAddsPodMetadata))
      && variables.oldSpec.all(k, k in variables.writableSpec || k in variables.spec)
    messageExpression: >-
      "Sluice's service account may only change suspend in a Job's spec, and only while the Job is waiting for slots, not "
      + (variables.spec.filter(k, !(k in variables.oldSpec) || variables.spec[k] != variables.oldSpec[k])
         + variables.oldSpec.filter(k, !(k in variables.spec))).join(', ')
      + {{ include "sluice.cage.others" . }}
    message: Sluice's service account may only change suspend in a Job's spec, and only while the Job is waiting for slots
    reason: Forbidden
  # The uninstall hook starts every waiting Job.
  - expression: >-
      !variables.hasTimedOut || object.spec.?suspend.orValue(false)
      || (object.spec.?parallelism.orValue(1) == 0 && object.spec.?activeDeadlineSeconds.orValue(0) == 1)
      || request.userInfo.username == {{ include "sluice.cleanupUser" . | squote }}
    message: Sluice's service account may start a Job that has timed out only with parallelism 0 and activeDeadlineSeconds 1
    reason: Forbidden
---
{{ include "sluice.binding" (list . "job-cage" "Deny") }}
{{- end }}
