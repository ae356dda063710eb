{{- if .Values.admission.guards }}
{{- $enforcing := include "sluice.rules.enforcing" . | fromJsonArray }}
# Validates the request annotations of a new pod, and reports the invalid entry. The "guard" policy validates edits.
# In an excluded namespace, it only denies a request that would have no effect.
#
# It also denies a pod that has missed an enforcing pod rule, because no mutation was active.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-request
  labels: {{- include "sluice.labels" . | nindent 4 }}
  {{- if include "sluice.mutates" . }}
  annotations:
    # The controller searches these namespaces for unlabelled pods every ten minutes, however large the cluster is.
    sluice.dev/excluded-namespaces: {{ include "sluice.strings" .Values.admission.excludedNamespaces | fromJsonArray | join "," | quote }}
  {{- end }}
spec:
  failurePolicy: Fail
  matchConstraints:
    {{- include "sluice.matchAll" . | nindent 4 }}
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [CREATE]
      resources: [pods]
      scope: "*"
  matchConditions:
  # The cheap check first: most pods do not use Sluice. Mirror pods are exempt only when a node creates them, because
  # any user can set the mirror annotation.
  - name: concerns-sluice
    expression: >-
      ({{ include "sluice.hasSimilar" "object.metadata.annotations" }}
        || {{ include "sluice.hasOurs" "object.metadata.finalizers" }}
        || (has(object.spec.schedulingGates) && object.spec.schedulingGates.exists(g, g.name == 'sluice.dev/slots'))
        || (!{{ include "sluice.hasWorkloadController" "object" }}
          && {{ include "sluice.mistakes.hasRequestLabel" "object.metadata" }})
        {{- range $enforcing }}
        || {{ include "sluice.rules.mayMatch" . }}
        {{- end }})
      && (({{ include "sluice.serves" . }})
        || ({{ include "sluice.watches" . }} && {{ include "sluice.hasOurs" "object.metadata.annotations" }}))
      && request.userInfo.username != {{ include "sluice.controllerUser" . | squote }}
      && !('kubernetes.io/config.mirror' in object.metadata.?annotations.orValue({})
        && 'system:nodes' in request.userInfo.groups)
  variables:
  - name: isServed
    expression: "{{ include "sluice.serves" . }}"
  - name: annotations
    expression: "variables.isServed ? object.metadata.?annotations.orValue({}) : {}"
  - name: before
    expression: "{}"
  {{- include "sluice.grammar.variables" . | nindent 2 }}
  - name: requestsSlots
    expression: >-
      [{{ include "sluice.keys.resources" . }}].exists(k, k in variables.annotations)
  - name: gated
    expression: variables.isServed && object.spec.?schedulingGates.orValue([]).exists(g, g.name == 'sluice.dev/slots')
  - name: nonRequestKeys
    expression: >-
      variables.fresh.filter(k, !(k in [{{ include "sluice.keys.request" . }}, 'sluice.dev/rules']))
  - name: isOfOperator
    expression: >-
      {{ include "sluice.hasController" "object" }}
  - name: mistakes
    expression: >-
      {{ include "sluice.mistakes.isExempt" . }} ? []
      : variables.isServed ? {{ include "sluice.mistakes.ofPod" (dict "object" "object" "isOfOperator" "variables.isOfOperator") | indent 4 | trim }}
      : 'kubernetes.io/config.mirror' in object.metadata.?annotations.orValue({})
        || object.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true' ? []
      : [{{ include "sluice.keys.resources" . }}].filter(k, k in object.metadata.?annotations.orValue({}))
        .map(k, {{ include "sluice.mistakes.namespaceIsExcluded" (dict "key" "k" "path" "'metadata.'") }})
  {{- if $enforcing }}
  {{- include "sluice.rules.missedVariables" . | nindent 2 }}
  {{- end }}
  validations:
  - expression: >-
      !variables.requestsSlots || object.spec.?nodeName.orValue('') == ''
    messageExpression: >-
      'a pod with spec.nodeName set cannot wait for slots or locks, because it bypasses the scheduler: remove'
      + ' spec.nodeName (use a nodeSelector or node affinity to select the node), or '
      + ('sluice.dev/rules' in variables.annotations
        ? 'ask a cluster administrator to exempt the pod from the pod rules '
          + {{ include "sluice.grammar.quoted" "variables.annotations['sluice.dev/rules']" }}
          + ' (chart value admission.podRules, field nodeNamePolicy)'
        : 'remove the annotations sluice.dev/slots, sluice.dev/locks and sluice.dev/rate-limits')
  {{- include "sluice.grammar.validations" . | nindent 2 }}
  - expression: >-
      variables.nonRequestKeys.size() == 0
      || {{ include "sluice.bypasses" . }}
    messageExpression: >-
      'annotation ' + variables.nonRequestKeys[0] + ({{ include "sluice.isControllerKey" "variables.nonRequestKeys[0]" }}
      ? ': only the Sluice controller may write it; remove it from the manifest'
      : ' is unknown; {{ include "sluice.grammar.supported" . }}')
  - expression: >-
      !variables.isServed || !object.metadata.?finalizers.orValue([]).exists(f, f.startsWith('sluice.dev/'))
      || {{ include "sluice.bypasses" . }}
    message: >-
      only the Sluice controller may add sluice.dev finalizers; remove them from the manifest
  - expression: >-
      !variables.gated
      || {{ include "sluice.grammar.bytes" "variables.annotations" }} <= {{ include "sluice.grammar.bytesMax" . }}
    message: >-
      {{- include "sluice.grammar.tooManyBytes" . | nindent 6 }}
  # The mutating policy adds the gate and label. They are missing only if it is not installed, or if a later policy or
  # webhook added the annotation or removed them. Pods with spec.nodeName cannot have a gate and are denied above.
  #
  # `sluice check` recognises this denial by the policy name and the word "schedulingGates", so use that word in no other
  # message here. Released versions match "This cluster does not add it" instead; keep that phrase verbatim.
  - expression: >-
      !variables.requestsSlots || variables.gated || object.spec.?nodeName.orValue('') != ''
    message: >-
      a pod with the annotation sluice.dev/slots, sluice.dev/locks or sluice.dev/rate-limits must be created with the scheduling gate
      sluice.dev/slots, or it would run without its slots. This cluster does not add it
      {{- if include "sluice.mutates" . }} when another mutating webhook or policy adds the annotation: use
      pod rules instead (chart value admission.podRules), or also add
      {{- else }} automatically: add
      {{- end }}
      "schedulingGates: [{name: sluice.dev/slots}]" to the pod's spec and the label sluice.dev/managed: "true"
      to its metadata
      {{- if eq (include "sluice.mutates" .) "v1" }}. If the cluster is older than Kubernetes 1.36, install Sluice
      with Helm or with install-before-1.36.yaml
      {{- end }}
  - expression: >-
      !variables.gated
      || object.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
    message: >-
      a pod with the scheduling gate sluice.dev/slots must be created with the label sluice.dev/managed: "true", because
      the controller watches only pods with that label
  - expression: variables.mistakes.size() == 0
    messageExpression: variables.mistakes[0]
  {{- if $enforcing }}
  - expression: variables.missedRules.size() == 0
    messageExpression: >-
      'the pod rule ' + variables.missedRules[0] + ' (chart value admission.podRules) was not applied, so this pod would run'
      + ' without its limit. Retry, because Sluice may be changing its rules; if this persists, ask a cluster administrator to'
      + ' run `sluice check`'
  {{- end }}
---
{{ include "sluice.binding" (list . "request" "Deny") }}
{{- end }}
