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
# For applications that acquire slots directly: bind it to their ServiceAccount in the namespace of their claims. The
# "claim-guard" policy restricts users to changing their own claims. Read access to limits and locks is optional; without
# it, messages do not name the holders.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "sluice.fullname" . }}-claimer
  labels:
    {{- include "sluice.labels" . | nindent 4 }}
    {{- if .Values.rbac.aggregate }}
    # A user can bind only a role whose permissions they have. edit is omitted, because a claim can suspend a shared rate
    # limit for every tenant.
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    {{- end }}
  {{- if include "sluice.keepsCrds" . }}
  # Claims outlive an uninstall, and a running command is stopped if it cannot renew its claim.
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
  {{- end }}
rules:
- apiGroups: [sluice.dev]
  resources: [slotclaims]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [sluice.dev]
  resources: [concurrencylimits]
  verbs: [get, list]
# A lock manager watches a lock while a caller waits for its release.
- apiGroups: [sluice.dev]
  resources: [locks]
  verbs: [get, list, watch]
---
# A limit governs a shared resource, so users with `edit` can use it, but only users with `admin` can change it.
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
  verbs: [get, list, watch, create, update, patch, delete]
# `sluice release` finds the claim that holds the slots.
- apiGroups: [sluice.dev]
  resources: [slotclaims]
  verbs: [get, list, watch]
- apiGroups: [sluice.dev]
  resources: [concurrencylimits/scale]
  verbs: [get, update, patch]
# `sluice release` records in an event who released the slots of which holder, and why.
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create]
---
# Allows removing gates manually. It needs a ClusterRoleBinding; a RoleBinding has no effect. It is not bound by
# default. Cluster administrators have this permission through their wildcard rule.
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
# Lets users check whether a leader is elected. Otherwise they cannot distinguish a full limit from one that no
# controller is serving.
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
