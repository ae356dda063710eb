{{- /* Only Helm runs a hook at the right time: kubectl would create this Job during the install, and switch Sluice off.
A connected render therefore needs --no-hooks. */}}
{{- if and .Values.cleanup.ungateOnUninstall (include "sluice.isConnected" .) }}
{{- $name := include "sluice.cleanupName" . }}
{{- $labels := include "sluice.labels" . }}
{{- $bindings := include "sluice.gatingBindings" . | fromJsonArray }}
{{- $pod := dict "root" . "component" "cleanup" "container" "ungate-all" }}
{{- $first := dict "helm.sh/hook" "pre-delete" "helm.sh/hook-weight" "-10" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
# Pre-delete hook: stops gating new pods and ungates all waiting pods. If more than cleanup.maxWaitingPods are waiting,
# it fails the uninstall without changing anything. The ServiceAccount exists only during the uninstall.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ toYaml .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
  annotations: {{- toYaml $first | nindent 4 }}
automountServiceAccountToken: false
{{- /* Helm cannot create a hook in a deleted namespace, so these Roles are installed with the release, if it has RBAC objects. */}}
{{- $role := printf "%s-uninstall" (include "sluice.fullname" .) }}
{{- $annotations := .Values.rbac.create | ternary dict $first }}
{{- range include "sluice.strings" .Values.controller.namespaces | fromJsonArray }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $role }}
  namespace: {{ toYaml . }}
  labels: {{- $labels | nindent 4 }}
  annotations: {{- toYaml $annotations | nindent 4 }}
rules: {{- include "sluice.cleanupRules" $ | nindent 0 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $role }}
  namespace: {{ toYaml . }}
  labels: {{- $labels | nindent 4 }}
  annotations: {{- toYaml $annotations | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $role }}}
subjects:
- {kind: ServiceAccount, name: {{ $name }}, namespace: {{ toYaml $.Release.Namespace }}}
{{- end }}
{{- if or (not .Values.controller.namespaces) .Values.rbac.clusterScopedReads (include "sluice.mutates" .) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
  annotations: {{- toYaml $first | nindent 4 }}
rules:
{{- if not .Values.controller.namespaces }}
{{ include "sluice.cleanupRules" . }}
{{- end }}
{{- include "sluice.listedNamespaceRules" . }}
{{- if include "sluice.mutates" . }}
- apiGroups: [admissionregistration.k8s.io]
  # Which of these exist depends on admission.policy.
  resources: [mutatingadmissionpolicybindings, mutatingwebhookconfigurations, validatingadmissionpolicybindings]
  resourceNames: {{ toJson $bindings }}
  verbs: [delete]
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
  annotations: {{- toYaml $first | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}}
subjects:
- {kind: ServiceAccount, name: {{ $name }}, namespace: {{ toYaml .Release.Namespace }}}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  namespace: {{ toYaml .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-weight: "0"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    # Omits the annotation that prints a failed hook's log, because it makes Flux's helm-controller panic.
spec:
  backoffLimit: 5
  podFailurePolicy:
    rules:
    # Too many pods are waiting, so a retry would fail too.
    - {action: FailJob, onExitCodes: {containerName: ungate-all, operator: In, values: [123]}}
  activeDeadlineSeconds: {{ .Values.cleanup.deadlineSeconds }}
  # Used instead of the hook-failed delete policy, so that the log that explains a failure remains readable.
  ttlSecondsAfterFinished: 300
  template:
    metadata: {{- include "sluice.pod.metadata" $pod | nindent 6 }}
    spec:
      serviceAccountName: {{ $name }}
      restartPolicy: Never
      {{- include "sluice.pod.spec" $pod | nindent 6 }}
      containers:
      - name: ungate-all
        {{- include "sluice.pod.container" (dict "root" . "env" list) | nindent 8 }}
        args:
        - ungate-all
        - --at-most={{ .Values.cleanup.maxWaitingPods | int64 }}
        {{- range $bindings }}
        - --remove-admission-binding
        - {{ . }}
        {{- end }}
        {{- with include "sluice.namespaces" . }}
        - --namespaces
        - {{ quote . }}
        {{- end }}
{{- end }}
