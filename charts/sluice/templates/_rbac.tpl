{{/* The controller's permissions in the served namespaces. tests/it/chart/rbac.rs lists the same verbs independently. */}}
{{- define "sluice.controllerRules" -}}
- apiGroups: [sluice.dev]
  resources: [concurrencylimits]
  # Manages the worker limits of families. The "limit-cage" policy denies writes to other limits.
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [sluice.dev]
  resources: [locks]
  # Deletes locks after their idleSeconds. The "limit-cage" policy denies deleting other locks.
  verbs: [get, list, watch, delete]
- apiGroups: [sluice.dev]
  resources: [concurrencylimits/status, locks/status]
  # patch is the fallback when updates keep conflicting with another writer.
  verbs: [update, patch]
- apiGroups: [sluice.dev]
  resources: [slotclaims]
  # Deletes finished claims after their retention period. The "claim-cage" policy denies deleting other claims.
  verbs: [get, list, watch, delete]
- apiGroups: [sluice.dev]
  resources: [slotclaims/status]
  verbs: [patch]
- apiGroups: [""]
  resources: [pods]
  # The "guard" policy restricts patches to Sluice's gate, annotations, label and finalizer.
  verbs: [get, list, watch, patch]
- apiGroups: [""]
  resources: [pods/status]
  # Fails pods that time out with on-timeout: Fail.
  verbs: [patch]
- apiGroups: [batch]
  resources: [jobs]
  # Resumes Jobs that request slots as a whole once they are granted. The "job-cage" policy denies unrelated changes.
  verbs: [get, list, watch, patch]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create]
{{- include "sluice.openshiftRules" . }}
{{- end -}}

{{/* OpenShift revalidates a pod against its security context constraints when the gate is removed: first with the
permissions of the pod's ServiceAccount, then with those of the account that removes the gate. The "guard" policy
prevents Sluice's accounts from using this permission for anything else. */}}
{{- define "sluice.openshiftRules" -}}
{{- if .Values.rbac.openshift }}
- apiGroups: [security.openshift.io]
  resources: [securitycontextconstraints]
  verbs: [use]
{{- end }}
{{- end -}}

{{/* The uninstall hook's permissions in the served namespaces. */}}
{{- define "sluice.cleanupRules" -}}
- apiGroups: [""]
  resources: [pods]
  verbs: [list, patch]
- apiGroups: [batch]
  resources: [jobs]
  verbs: [list, patch]
{{- include "sluice.openshiftRules" . }}
{{- end -}}

{{/* Deleting a listed namespace deletes its Roles. This permission distinguishes that from a Role that is missing. */}}
{{- define "sluice.listedNamespaceRules" -}}
{{- if and .Values.controller.namespaces .Values.rbac.clusterScopedReads }}
- apiGroups: [""]
  resources: [namespaces]
  resourceNames: {{ include "sluice.strings" .Values.controller.namespaces }}
  verbs: [get]
{{- end }}
{{- end -}}
