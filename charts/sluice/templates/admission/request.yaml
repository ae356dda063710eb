{{- if .Values.admission.guards }}
# Checks the request annotations when a pod is created. The message names the bad entry. The policy "guard" checks edits.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-request
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [CREATE]
      resources: [pods]
  matchConditions:
  # The cheap check first: most pods do not use Sluice. Only nodes create mirror pods of their static pods, but every user may
  # write the annotation.
  - name: concerns-sluice
    expression: >-
      ({{ include "sluice.hasOurs" "object.metadata.annotations" }}
        || {{ include "sluice.hasOurs" "object.metadata.finalizers" }}
        || has(object.spec.schedulingGates) && object.spec.schedulingGates.exists(g, g.name == 'sluice.dev/slots'))
      && {{ include "sluice.serves" . }}
      && request.userInfo.username != {{ include "sluice.controllerUser" . | squote }}
      && !('kubernetes.io/config.mirror' in object.metadata.?annotations.orValue({})
        && 'system:nodes' in request.userInfo.groups)
  variables:
  - name: annotations
    expression: object.metadata.?annotations.orValue({})
  - name: before
    expression: "{}"
  {{- include "sluice.grammar.variables" . | nindent 2 }}
  - name: requests
    expression: >-
      [{{ include "sluice.keys.resources" . }}].exists(k, k in variables.annotations)
  - name: gated
    expression: object.spec.?schedulingGates.orValue([]).exists(g, g.name == 'sluice.dev/slots')
  - name: foreign
    expression: >-
      variables.fresh.filter(k, !(k in [{{ include "sluice.keys.request" . }}]))
  validations:
  - expression: >-
      !variables.requests || object.spec.?nodeName.orValue('') == ''
    message: >-
      a pod with spec.nodeName set cannot wait for slots or locks, because it bypasses the scheduler: leave
      spec.nodeName out (a nodeSelector or node affinity chooses the node too), or remove the annotations
      sluice.dev/slots, sluice.dev/locks and sluice.dev/rate-limits
  {{- include "sluice.grammar.validations" . | nindent 2 }}
  - expression: >-
      variables.foreign.size() == 0
      || {{ include "sluice.bypasses" . }}
    messageExpression: >-
      'annotation ' + variables.foreign[0] + (variables.foreign[0] in [{{ include "sluice.keys.controller" . }}]
      ? ': only the controller of Sluice may write it; remove it from the manifest'
      : ': is unknown; a pod may ask with sluice.dev/slots, locks, rate-limits, timeout, on-timeout, priority,'
      + ' if-missing and only-latest')
  - expression: >-
      !object.metadata.?finalizers.orValue([]).exists(f, f.startsWith('sluice.dev/'))
      || {{ include "sluice.bypasses" . }}
    message: >-
      only the controller of Sluice adds finalizers of sluice.dev; remove them from the manifest
  - expression: >-
      !variables.gated
      || {{ include "sluice.grammar.bytes" "variables.annotations" }} <= {{ include "sluice.grammar.bytesMax" . }}
    message: >-
      {{- include "sluice.grammar.tooManyBytes" . | nindent 6 }}
  # The mutating policy adds these. They are missing only if it is not installed, or if they were removed afterwards.
  # Not for pods with spec.nodeName, which cannot have a gate. They were refused above.
  - expression: >-
      !variables.requests || variables.gated || object.spec.?nodeName.orValue('') != ''
    message: >-
      a pod with the annotation sluice.dev/slots, sluice.dev/locks or sluice.dev/rate-limits must be created with the scheduling gate
      sluice.dev/slots, or it would run without its slots. This cluster does not add it: write
      "schedulingGates: [{name: sluice.dev/slots}]" into the pod's spec and the label sluice.dev/managed: "true"
      into its metadata
      {{- if eq (include "sluice.mutates" .) "v1" }}. If the cluster is older than Kubernetes 1.36, Sluice has to be installed
      with Helm or with install-before-1.36.yaml
      {{- end }}
  - expression: >-
      !variables.gated
      || object.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
    message: >-
      a pod with the scheduling gate sluice.dev/slots must be created with the label sluice.dev/managed: "true". Without it
      the controller does not see the pod
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "sluice.fullname" . }}-request
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  policyName: {{ include "sluice.fullname" . }}-request
  validationActions: [Deny]
{{- end }}
