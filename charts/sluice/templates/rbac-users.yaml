# Roles for users. None of them includes */status: only the controller writes it.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "sluice.fullname" . }}-viewer
  labels:
    {{- include "sluice.labels" . | nindent 4 }}
    {{- if .Values.rbac.aggregate }}
    # edit and admin include view.
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    {{- end }}
rules:
- apiGroups: [sluice.dev]
  resources: [concurrencylimits, locks, slotclaims]
  verbs: [get, list, watch]
---
# For programs that take slots themselves: bind it to their ServiceAccount, in the namespace of their claims. No other
# role includes it. The policy "claim-guard" lets users change only their own claims. The rights to read limits and locks
# are for messages that name the holders; without these rights the messages leave them out.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "sluice.fullname" . }}-claimer
  labels: {{- include "sluice.labels" . | nindent 4 }}
rules:
- apiGroups: [sluice.dev]
  resources: [slotclaims]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [sluice.dev]
  resources: [concurrencylimits, locks]
  verbs: [get, list]
---
# A limit is a decision about a shared resource: users with `edit` use it, users with `admin` set it.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "sluice.fullname" . }}-admin
  labels:
    {{- include "sluice.labels" . | nindent 4 }}
    {{- if .Values.rbac.aggregate }}
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    {{- end }}
rules:
- apiGroups: [sluice.dev]
  resources: [concurrencylimits, locks]
  verbs: [create, update, patch, delete]
- apiGroups: [sluice.dev]
  resources: [concurrencylimits/scale]
  verbs: [get, update, patch]
# `sluice release` records in an event who released the slots of which holder, and why.
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create]
---
# To remove gates manually. Bind it with a ClusterRoleBinding: in one namespace alone it does nothing. It is not bound to anyone. Cluster administrators have this right by their wildcard.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "sluice.fullname" . }}-bypass
  labels: {{- include "sluice.labels" . | nindent 4 }}
rules:
- apiGroups: [sluice.dev]
  resources: [concurrencylimits]
  verbs: [bypass]
---
# Whether a controller leads: without that, users cannot tell a full limit from one that no controller serves.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "sluice.fullname" . }}-lease-reader
  namespace: {{ toYaml .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [{{ include "sluice.fullname" . | toYaml }}]
  verbs: [get]
{{- with include "sluice.leaseReaders" . | fromJsonArray }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "sluice.fullname" $ }}-lease-reader
  namespace: {{ toYaml $.Release.Namespace }}
  labels: {{- include "sluice.labels" $ | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ include "sluice.fullname" $ }}-lease-reader}
subjects: {{- toYaml . | nindent 0 }}
{{- end }}
