{{- if .Values.rbac.create }}
# Access to the leader election Lease in the release's namespace. RBAC cannot restrict create to a resource name.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "sluice.fullname" . }}-lease
  namespace: {{ toYaml .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [{{ include "sluice.fullname" . | toYaml }}]
  verbs: [get, list, watch, update]
# Events on the Lease record the leader and its term.
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "sluice.fullname" . }}-lease
  namespace: {{ toYaml .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ include "sluice.fullname" . }}-lease}
subjects:
- kind: ServiceAccount
  name: {{ include "sluice.serviceAccountName" . | toYaml }}
  namespace: {{ toYaml .Release.Namespace }}
{{- end }}
