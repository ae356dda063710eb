{{- if .Values.networkPolicy.enabled }}
# For clusters that deny traffic by default. Metrics may be read from anywhere in the cluster; the probes come from the
# node. The controller and the uninstall hook talk to the API server and to nothing else, which cannot be selected: it is
# known by its ports only.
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
    {{- if eq (include "sluice.mutates" .) "webhook" }}
    # API servers call it; they cannot be selected either.
    - {port: webhook, protocol: TCP}
    {{- end }}
  egress:
  - ports:
    {{- range .Values.networkPolicy.apiServerPorts }}
    - {port: {{ . }}, protocol: TCP}
    {{- end }}
{{- end }}
