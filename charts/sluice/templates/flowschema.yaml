{{- $enabled := toString .Values.flowSchema.enabled }}
{{- if or (eq $enabled "true") (and (eq $enabled "auto") (not (include "sluice.isGke" .))) }}
# A separate flow for the requests that grants depend on, so that other clients cannot delay them. Events are excluded:
# they use the priority level shared by all ServiceAccounts, so they cannot delay a grant.
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  name: {{ include "sluice.fullname" . | toYaml }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  priorityLevelConfiguration: {name: {{ toYaml .Values.flowSchema.priorityLevel }}}
  # Takes precedence over "service-accounts" (9000), but not over the system flow schemas (up to 900).
  matchingPrecedence: {{ .Values.flowSchema.matchingPrecedence }}
  rules:
  - subjects:
    - kind: ServiceAccount
      serviceAccount:
        name: {{ include "sluice.serviceAccountName" . | toYaml }}
        namespace: {{ toYaml .Release.Namespace }}
    resourceRules:
    - apiGroups: [sluice.dev]
      resources: [concurrencylimits, concurrencylimits/status, locks, locks/status, slotclaims, slotclaims/status]
      verbs: [get, list, watch, create, update, patch, delete]
      namespaces: ["*"]
      clusterScope: true
    - apiGroups: [""]
      resources: [pods, pods/status, namespaces, nodes]
      verbs: [get, list, watch, patch]
      namespaces: ["*"]
      clusterScope: true
    - apiGroups: [batch]
      resources: [jobs]
      verbs: [get, list, watch, patch]
      namespaces: ["*"]
      clusterScope: true
---
# A leader that cannot renew its Lease must step down, so renewals must not queue behind its other writes.
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  name: {{ include "sluice.fullname" . }}-leader-election
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  priorityLevelConfiguration: {name: leader-election}
  matchingPrecedence: {{ .Values.flowSchema.matchingPrecedence }}
  distinguisherMethod: {type: ByUser}
  rules:
  - subjects:
    - kind: ServiceAccount
      serviceAccount:
        name: {{ include "sluice.serviceAccountName" . | toYaml }}
        namespace: {{ toYaml .Release.Namespace }}
    resourceRules:
    - apiGroups: [coordination.k8s.io]
      resources: [leases]
      verbs: [get, list, watch, create, update]
      namespaces: [{{ toYaml .Release.Namespace }}]
{{- end }}
