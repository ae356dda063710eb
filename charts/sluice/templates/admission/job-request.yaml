{{- if .Values.admission.guards }}
# Checks the annotations of Jobs that ask for slots as a whole, by the grammar of pods: when such a Job is created, and when
# its annotations are edited. A Job whose pod template asks is none of them; the policy "template" judges that.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-job-request
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [jobs]
  matchConditions:
  {{- include "sluice.served" . | nindent 2 }}
  - name: asks-as-a-whole
    expression: >-
      {{ include "sluice.job.asks" "object" }}
  - name: not-the-controller
    expression: request.userInfo.username != {{ include "sluice.controllerUser" . | squote }}
  variables:
  - name: creates
    expression: request.operation == 'CREATE'
  - name: annotations
    expression: object.metadata.?annotations.orValue({})
  - name: before
    expression: "variables.creates ? {} : oldObject.metadata.?annotations.orValue({})"
  {{- include "sluice.grammar.variables" . | nindent 2 }}
  validations:
  - expression: "!variables.creates || !object.spec.?manualSelector.orValue(false)"
    message: >-
      a Job with spec.manualSelector cannot ask for slots as a whole, because its pods cannot be told from others: write the
      annotations into spec.template.metadata
  # Argo CD takes a Job for finished that has the condition Suspended, whatever it says. Kubernetes leaves it there when the Job is
  # resumed. Argo CD also runs hooks of Helm charts, for which Helm itself waits correctly.
  - expression: >-
      !variables.creates || variables.annotations[?'argocd.argoproj.io/hook'].orValue('Skip') == 'Skip'
      && !('helm.sh/hook' in variables.annotations && ('argocd.argoproj.io/tracking-id' in variables.annotations
        || object.metadata.?managedFields.orValue([]).exists(m, m.?manager.orValue('').startsWith('argocd'))))
    message: >-
      Argo CD takes a Job that was suspended for finished: it would go on before this hook has run, and may delete it while it runs.
      Write the annotations of sluice.dev into spec.template.metadata, and the pods of the Job wait for their slots
  {{- include "sluice.grammar.validations" . | nindent 2 }}
  - expression: >-
      !variables.creates || ![{{ include "sluice.keys.jobController" . }}].exists(k, k in variables.annotations)
      || {{ include "sluice.bypasses" . }}
    message: >-
      only the controller of Sluice writes the annotations sluice.dev/granted and sluice.dev/attempt; remove them from the
      manifest
  - expression: >-
      variables.annotations == variables.before
      || {{ include "sluice.grammar.bytes" "variables.annotations" }} <= {{ include "sluice.grammar.bytesMax" . }}
      || {{ include "sluice.grammar.bytes" "variables.annotations" }}
         <= {{ include "sluice.grammar.bytes" "variables.before" }}
    message: >-
      the annotations of this Job have more than {{ include "sluice.grammar.bytesMax" . }} bytes together, which leaves no room for
      what the controller of Sluice writes there; make them smaller, or keep large data in a ConfigMap
  # The mutating policy writes these. They are missing only if it is not installed, or if they were changed afterwards.
  - expression: >-
      !variables.creates || (object.spec.?suspend.orValue(false)
        && object.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true')
    message: >-
      a Job with the annotation sluice.dev/slots, sluice.dev/locks or sluice.dev/rate-limits must be created with
      "suspend: true" in its spec and the label sluice.dev/managed: "true", or it would run without its slots. This cluster
      does not add them: write them into the manifest
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "sluice.fullname" . }}-job-request
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  policyName: {{ include "sluice.fullname" . }}-job-request
  validationActions: [Deny]
{{- end }}
