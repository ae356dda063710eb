{{- if .Values.networkPolicy.enabled }}
# For clusters that deny traffic by default. Scrapers can connect from anywhere in the cluster, and probes come from
# the node. The controller and the uninstall hook connect only to the API server and to DNS. A NetworkPolicy cannot
# select the API server, so egress is restricted by port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "sluice.fullname" . | toYaml }}
  namespace: {{ toYaml .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: {{ include "sluice.name" . | toYaml }}
      app.kubernetes.io/instance: {{ toYaml .Release.Name }}
  policyTypes: [Ingress, Egress]
  ingress:
  - ports:
    - {port: metrics, protocol: TCP}
    - {port: health, protocol: TCP}
    {{- if include "sluice.webhook.isServed" . }}
    # Called by API servers, which cannot be selected as a source either.
    - {port: webhook, protocol: TCP}
    {{- end }}
  egress:
  - ports:
    {{- range .Values.networkPolicy.apiServerPorts }}
    - {port: {{ . }}, protocol: TCP}
    {{- end }}
    # On some clusters, KUBERNETES_SERVICE_HOST is a host name.
    - {port: 53, protocol: UDP}
    - {port: 53, protocol: TCP}
{{- end }}
