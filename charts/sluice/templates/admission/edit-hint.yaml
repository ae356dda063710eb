{{- if .Values.admission.guards }}
# Warns when an annotation is added to an existing pod or changed, and cannot make that pod wait, and when one write removes our
# gate together with another. The "guard" policy denies these edits, so this policy concerns users with the "bypass" verb, such as
# cluster administrators. It also warns any user who raises a waiting pod's priority above the maximum. It does not match
# pods/status, which kubelets update constantly.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-edit-hint
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    {{- include "sluice.matchAll" . | nindent 4 }}
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [pods]
      scope: "*"
  matchConditions:
  - name: edited-by-an-operator
    expression: >-
      {{ include "sluice.hasSimilar" "object.metadata.annotations" }}
      && !({{ include "sluice.ourAccounts" . }})
      && {{ include "sluice.serves" . }}
      && (object.metadata.annotations != oldObject.metadata.?annotations.orValue({})
        || oldObject.spec.?schedulingGates.orValue([]).size() > 1)
  variables:
  - name: before
    expression: oldObject.metadata.?annotations.orValue({})
  - name: changed
    expression: >-
      object.metadata.annotations.filter(k, k.startsWith('sluice')
        && !(k in variables.before && variables.before[k] == object.metadata.annotations[k]))
  - name: wasGated
    expression: oldObject.spec.?schedulingGates.orValue([]).exists(g, g.name == 'sluice.dev/slots')
  - name: lateRequestKeys
    expression: >-
      variables.wasGated ? []
      : variables.changed.filter(k, k in [{{ include "sluice.keys.request" . }}])
  - name: unknownKeys
    expression: >-
      variables.changed.filter(k, {{ include "sluice.isUnknownKey" "k" }})
  - name: slotNames
    expression: variables.changed.filter(k, k.startsWith({{ include "sluice.keys.slotNamesPrefix" . }}))
  # On a large cluster, the controller searches for unlabelled pods only every few hours.
  - name: labelAdvice
    expression: >-
      object.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
      || ![{{ include "sluice.keys.resources" . }}].exists(k, k in object.metadata.annotations) ? ''
      : '. To count this pod now instead of at the next sweep, run: kubectl label pod ' + request.name
        + ' -n ' + request.namespace + ' sluice.dev/managed=true --overwrite'
  - name: removedGates
    expression: >-
      oldObject.spec.?schedulingGates.orValue([]).map(g, g.name)
        .filter(name, !object.spec.?schedulingGates.orValue([]).exists(g, g.name == name))
  - name: priorityMax
    expression: >-
      {{ include "sluice.priorityMax" (list . "object.spec") }}
  - name: isPriorityLowered
    expression: >-
      variables.wasGated && 'sluice.dev/priority' in variables.changed
      && object.metadata.annotations['sluice.dev/priority'].matches('^-?[0-9]{1,10}$')
      && int(object.metadata.annotations['sluice.dev/priority']) > variables.priorityMax
  - name: isExempt
    expression: >-
      {{ include "sluice.mistakes.isOwnedOrRestored" . }}
  # The denial of the "guard" policy already gives the cause.
  - name: isDenied
    expression: >-
      (variables.changed.exists(k, k.startsWith('sluice.dev/')) && !{{ include "sluice.bypasses" . }})
      || {{ include "sluice.mistakes.ofPodEdit" . | indent 4 | trim }}.size() > 0
  validations:
  - expression: >-
      variables.removedGates.size() < 2 || !('sluice.dev/slots' in variables.removedGates) || !{{ include "sluice.bypasses" . }}
    messageExpression: >-
      'this write also removed the scheduling gate sluice.dev/slots, so the pod starts without its slots and can exceed the'
      + ' limit; to remove only your own gate, delete it by name: kubectl patch pod ' + request.name + ' -n ' + request.namespace
      + ' -p \'{"spec":{"schedulingGates":[{"name":"' + variables.removedGates.filter(name, name != 'sluice.dev/slots')[0]
      + '","$patch":"delete"}]}}\''
  - expression: variables.lateRequestKeys.size() == 0 || variables.isDenied
    messageExpression: >-
      'annotation ' + variables.lateRequestKeys[0] + ('sluice.dev/granted' in variables.before
      ? ' has no effect, because the pod already has its slots; create a new pod'
      : ' cannot make an existing pod wait: {{ include "sluice.grammar.setAtCreation" . }}' + variables.labelAdvice)
  - expression: "!variables.isPriorityLowered"
    messageExpression: >-
      'annotation sluice.dev/priority is lowered to ' + string(variables.priorityMax)
      + ': {{ include "sluice.grammar.raisePriority" . }}'
  - expression: variables.slotNames.size() == 0 || variables.isDenied
    messageExpression: >-
      'annotation ' + variables.slotNames[0] + ' now differs from the names that Sluice granted, so two pods may use the'
      + ' same name: remove it from the manifest, and create a new pod'
  - expression: variables.unknownKeys.size() == 0 || variables.isDenied
    messageExpression: >-
      'annotation ' + variables.unknownKeys[0] + ' is unknown and has no effect; {{ include "sluice.grammar.supported" . }}'
---
{{ include "sluice.binding" (list . "edit-hint" "Warn") }}
{{- end }}
