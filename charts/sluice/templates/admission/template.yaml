{{- if .Values.admission.guards }}
# Validates workload pod templates with the same grammar as pods, so that the error goes to the user immediately rather
# than to the workload controller that creates the pods later. It also denies the mistakes of _mistakes.tpl, which is its only
# check in an excluded namespace.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-template
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    {{- include "sluice.matchAll" . | nindent 4 }}
    resourceRules:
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
  {{- $job := "(request.kind.kind == 'CronJob' ? object.spec.jobTemplate : object)" }}
  - name: concerns-sluice
    expression: >-
      ({{ include "sluice.serves" . }}
        && {{ $job }}.spec.template.?metadata.?annotations.orValue({}).exists(k, k.startsWith('sluice.dev/')))
      || ({{ include "sluice.watches" . }}
        && request.userInfo.username != {{ include "sluice.controllerUser" . | squote }}
        && {{ include "sluice.mistakes.places" . }}.exists(place, has(place.metadata)
          && ({{ include "sluice.hasSimilar" "place.metadata.annotations" }}
            || {{ include "sluice.mistakes.hasRequestLabel" "place.metadata" }})))
  variables:
  {{- include "sluice.mistakes.variables" . | nindent 2 }}
  - name: annotations
    expression: "variables.isServed ? variables.podAnnotations : {}"
  - name: before
    expression: "request.operation == 'CREATE' ? {} : variables.old_podAnnotations"
  {{- include "sluice.grammar.variables" . | nindent 2 }}
  - name: unsupportedKeys
    expression: >-
      variables.fresh.filter(k, !(k in [{{ include "sluice.keys.template" . }}]))
  validations:
  {{- include "sluice.grammar.validations" . | nindent 2 }}
  - expression: variables.unsupportedKeys.size() == 0
    messageExpression: >-
      'annotation ' + variables.unsupportedKeys[0] + ' of the pod template: '
      + (variables.unsupportedKeys[0] == 'sluice.dev/only-latest'
        ? 'a pod that replaces a failed one would count as newer and supersede the newest request; remove it'
        : 'not supported; supported annotations are'
          + ' sluice.dev/slots, locks, rate-limits, timeout, on-timeout, priority and if-missing')
  - expression: >-
      !variables.fresh.exists(k, k in [{{ include "sluice.keys.resources" . }}])
      || variables.podTemplate.spec.?nodeName.orValue('') == ''
    message: >-
      a pod template with spec.nodeName set creates pods that cannot wait for slots or locks: remove spec.nodeName (use
      a nodeSelector or node affinity to select the node), or remove the annotations sluice.dev/slots, sluice.dev/locks
      and sluice.dev/rate-limits
  {{- include "sluice.mistakes.validations" . | trim | nindent 2 }}
---
{{ include "sluice.binding" (list . "template" "Deny") }}
{{- end }}
