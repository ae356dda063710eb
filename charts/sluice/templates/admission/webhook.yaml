{{- if include "sluice.webhook.isServed" . }}
{{- $configuration := include "sluice.webhook.configuration" . }}
{{- $service := include "sluice.webhook.service" . }}
{{- $labels := include "sluice.labels" . }}
{{- /* The rules, namespaces and conditions are taken from the policies, which are rendered here but not installed. */}}
{{- $values := merge (dict "admission" (dict "policy" "enabled")) (deepCopy .Values) }}
{{- $policies := dict "Values" $values "Release" .Release "Chart" .Chart "Capabilities" .Capabilities "Template" .Template "ForWebhook" true }}
# Fallback for clusters without mutating admission policies: the same objects are sent to the controller, which responds
# with the same mutations. API servers evaluate the match conditions before calling the webhook, so pods without
# sluice.dev annotations can be created while no controller is running. Annotated pods are denied during that time, and
# their Job or ReplicaSet retries.
#
# caBundle is omitted, because each replica adds its certificate to it.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: {{ $configuration }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    # Without this, AKS modifies the namespaceSelector and the next upgrade fails with a conflict. Other platforms
    # ignore it.
    admissions.enforcer/disabled: "true"
webhooks:
{{- /* An AdmissionReview has no namespace labels, so each rule has an entry with its selectors. It only adds annotations, and
precedes "gate", which then matches. */}}
{{- range include "sluice.rules" . | fromJsonArray }}
{{- $served := (include "sluice.policyNamespaces" $ | fromYaml).namespaceSelector.matchExpressions | default list }}
- name: {{ .name }}.rules.sluice.dev
  clientConfig:
    service: {name: {{ $service }}, namespace: {{ toYaml $.Release.Namespace }}, path: /rule/{{ .name }}, port: 443}
  failurePolicy: Fail
  reinvocationPolicy: IfNeeded
  sideEffects: None
  timeoutSeconds: 5
  admissionReviewVersions: [v1]
  namespaceSelector: {{ with concat .namespaces $served }}{{ dict "matchExpressions" . | toJson }}{{ else }}{}{{ end }}
  objectSelector: {{ with .pods }}{{ dict "matchExpressions" . | toJson }}{{ else }}{}{{ end }}
  rules:
  - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods], scope: "*"}
  matchConditions:
  - name: not-exempt
    expression: >-
      {{ include "sluice.rules.notExempt" $ }}
      {{- if eq .nodeNamePolicy "Skip" }}
      && {{ include "sluice.canWait" . }}
      {{- end }}
{{- end }}
{{- range $name := list "gate" "attempt" "claim-user" "job-gate" "job-attempt" "job-group" }}
{{- $file := include (printf "%s/admission/%s.yaml" $.Template.BasePath $name) $policies }}
{{- $policy := (splitList "\n---\n" $file | first | fromYaml).spec }}
- name: {{ $name }}.sluice.dev
  clientConfig:
    service: {name: {{ $service }}, namespace: {{ toYaml $.Release.Namespace }}, path: /{{ $name }}, port: 443}
  failurePolicy: {{ $policy.failurePolicy }}
  reinvocationPolicy: {{ $policy.reinvocationPolicy }}
  sideEffects: None
  timeoutSeconds: 5
  admissionReviewVersions: [v1]
  {{- include "sluice.policyNamespaces" $policies | nindent 2 }}
  objectSelector: {{- toYaml (default dict $policy.matchConstraints.objectSelector) | nindent 4 }}
  rules: {{- toYaml $policy.matchConstraints.resourceRules | nindent 2 }}
  matchConditions: {{- toYaml $policy.matchConditions | nindent 2 }}
{{- end }}
---
{{ include "sluice.webhook.serviceObject" . }}
{{- if .Values.rbac.create }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $service }}
  labels: {{- $labels | nindent 4 }}
rules:
- apiGroups: [admissionregistration.k8s.io]
  resources: [mutatingwebhookconfigurations]
  # Lets the controller add its certificate to caBundle. The policy below denies any other change.
  resourceNames: [{{ $configuration }}]
  verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $service }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $service }}}
subjects:
- kind: ServiceAccount
  name: {{ include "sluice.serviceAccountName" . | toYaml }}
  namespace: {{ toYaml .Release.Namespace }}
{{- end }}
{{- if .Values.admission.guards }}
---
# Restricts the controller to changing the certificates in its webhook configuration, because a webhook can be pointed
# at any server and any kind of object.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-webhook-cage
  labels: {{- $labels | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    {{- include "sluice.matchAll" . | nindent 4 }}
    resourceRules:
    - apiGroups: [admissionregistration.k8s.io]
      apiVersions: ["*"]
      operations: [UPDATE]
      resources: [mutatingwebhookconfigurations]
      scope: "*"
  matchConditions:
  - name: our-account
    expression: request.userInfo.username == {{ include "sluice.controllerUser" . | squote }}
  variables:
  - name: webhooks
    expression: dyn(object.webhooks)
  - name: oldWebhooks
    expression: dyn(oldObject.webhooks)
  validations:
  - expression: >-
      variables.webhooks.size() == variables.oldWebhooks.size()
      && variables.webhooks.all(w, variables.oldWebhooks.exists(o,
        w.all(k, k == 'clientConfig' || (k in o && w[k] == o[k])) && o.all(k, k in w)
        && w.clientConfig.all(k, k == 'caBundle' || (k in o.clientConfig && w.clientConfig[k] == o.clientConfig[k]))
        && o.clientConfig.all(k, k in w.clientConfig)))
    message: Sluice's service account may change only the certificates (caBundle) of its webhook
    reason: Forbidden
---
{{ include "sluice.binding" (list . "webhook-cage" "Deny") }}
{{- end }}
{{- else if (include "sluice.webhook.installed" . | fromJson).hasWebhooks }}
# This upgrade deletes the webhook configuration. Helm would delete the Service first, so that remains until the next one.
{{ include "sluice.webhook.serviceObject" . }}
{{- else if and (include "sluice.mutates" .) (not (include "sluice.isConnected" .)) }}
{{- /* Helm deletes the configuration instead: its server-side apply would leave the entries that kubectl also owns. */}}
# Empties the configuration from before the cluster supported mutating admission policies. `kubectl apply`, and Argo CD
# without pruning, delete no objects, and a fail-closed webhook without a server would deny pods.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: {{ include "sluice.webhook.configuration" . }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
{{- end }}
