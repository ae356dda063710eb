{{- if .Values.rbac.create }}
{{- $fullname := include "sluice.fullname" . }}
{{- $labels := include "sluice.labels" . }}
{{- if .Values.controller.namespaces }}
{{- range include "sluice.strings" .Values.controller.namespaces | fromJsonArray }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ toYaml $fullname }}
  namespace: {{ toYaml . }}
  labels: {{- $labels | nindent 4 }}
rules: {{- include "sluice.controllerRules" $ | nindent 0 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ toYaml $fullname }}
  namespace: {{ toYaml . }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ toYaml $fullname }}}
subjects:
- kind: ServiceAccount
  name: {{ include "sluice.serviceAccountName" $ | toYaml }}
  namespace: {{ toYaml $.Release.Namespace }}
---
{{- end }}
{{- end }}
{{- if or (not .Values.controller.namespaces) .Values.rbac.clusterScopedReads (include "sluice.secureMetrics" .) }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ toYaml $fullname }}
  labels: {{- $labels | nindent 4 }}
rules:
{{- if not .Values.controller.namespaces }}
{{ include "sluice.controllerRules" . }}
- apiGroups: [""]
  resources: [namespaces]
  # Namespace labels, for limits with allowedNamespaces.from: Selector.
  verbs: [list, watch]
{{- end }}
{{- include "sluice.listedNamespaceRules" . }}
{{- if .Values.rbac.clusterScopedReads }}
- apiGroups: [""]
  resources: [nodes]
  # Confirms pod termination for limits with releasePolicy: Confirmed.
  verbs: [get]
- apiGroups: [scheduling.k8s.io]
  resources: [priorityclasses]
  # A Job only names its PriorityClass, whereas a pod has the resolved priority.
  verbs: [list]
- apiGroups: [admissionregistration.k8s.io]
  # Checks that this release's policies are installed; if not, limits report the Unguarded condition. One list per kind
  # replaces one get per policy.
  resources:
  - validatingadmissionpolicies
  - validatingadmissionpolicybindings
  - mutatingadmissionpolicies
  - mutatingadmissionpolicybindings
  verbs: [list, watch]
{{- end }}
{{- if include "sluice.secureMetrics" . }}
# Authenticates and authorises scrapers. Neither review is stored.
- apiGroups: [authentication.k8s.io]
  resources: [tokenreviews]
  verbs: [create]
- apiGroups: [authorization.k8s.io]
  resources: [subjectaccessreviews]
  verbs: [create]
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ toYaml $fullname }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ toYaml $fullname }}}
subjects:
- kind: ServiceAccount
  name: {{ include "sluice.serviceAccountName" . | toYaml }}
  namespace: {{ toYaml .Release.Namespace }}
{{- end }}
{{- end }}
