{{- include "sluice.validate" . -}}
{{- $pod := dict "root" . "component" "controller" "container" "controller" -}}
{{- /* SLUICE_ADMISSION_POLICIES: the policies whose absence the controller reports (condition Unguarded). */ -}}
{{- $env := list (dict "name" "SLUICE_ADMISSION_POLICIES" "value" (include "sluice.policies" .)) (dict "name" "SLUICE_LOG" "value" (include "sluice.logLevel" .)) -}}
{{- /* A variable instead of the flag, which would stop an older image from starting. */ -}}
{{- $env = append $env (dict "name" "SLUICE_METRICS_SECURE" "value" (include "sluice.secureMetrics" . | default "false")) -}}
{{- if .Values.admission.podRules -}}
{{- /* The webhook applies these rules, and `sluice check` reads them with either mechanism. */ -}}
{{- $env = append $env (dict "name" "SLUICE_POD_RULES" "value" (include "sluice.rules.variable" .)) -}}
{{- $env = append $env (dict "name" "SLUICE_POD_RULE_SELECTORS" "value" (include "sluice.rules.selectors" .)) -}}
{{- end -}}
{{- if .Values.controller.hostNetwork -}}
{{- /* The Lease names the leader by HOSTNAME, which on the host network is the node's name. */ -}}
{{- $env = append $env (dict "name" "HOSTNAME" "valueFrom" (dict "fieldRef" (dict "fieldPath" "metadata.name"))) -}}
{{- end -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "sluice.fullname" . | toYaml }}
  namespace: {{ toYaml .Release.Namespace }}
  labels:
    {{- include "sluice.labels" . | nindent 4 }}
    app.kubernetes.io/component: controller
spec:
  # One replica is the leader and the others are on standby. With no replicas, running pods keep running and waiting
  # pods keep waiting.
  replicas: {{ .Values.controller.replicas }}
  strategy:
    type: RollingUpdate
    {{- if .Values.controller.hostNetwork }}
    # Two replicas cannot share a node's ports, so an additional pod might never be scheduled.
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
    {{- else }}
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
    {{- end }}
  selector:
    matchLabels: {{- include "sluice.selectorLabels" . | nindent 6 }}
  template:
    metadata: {{- include "sluice.pod.metadata" $pod | nindent 6 }}
    spec:
      serviceAccountName: {{ include "sluice.serviceAccountName" . | toYaml }}
      terminationGracePeriodSeconds: 30
      {{- include "sluice.pod.spec" $pod | nindent 6 }}
      containers:
      - name: controller
        {{- include "sluice.pod.container" (dict "root" . "env" $env) | nindent 8 }}
        args:
        - controller
        - --log-format
        - json
        # Listen on all address families; an IPv4-only listener would be unreachable on IPv6 clusters.
        - --metrics-addr
        - "[::]:{{ include "sluice.metricsPort" . }}"
        - --health-addr
        - "[::]:{{ include "sluice.healthPort" . }}"
        - --lease-namespace
        - {{ toYaml .Release.Namespace }}
        - --lease-name
        - {{ include "sluice.fullname" . | toYaml }}
        {{- with include "sluice.namespaces" . }}
        - --namespaces
        - {{ quote . }}
        {{- end }}
        {{- if not (kindIs "invalid" .Values.controller.maxPriority) }}
        - --max-priority={{ .Values.controller.maxPriority | int64 }}
        {{- end }}
        - --ended-claims-seconds={{ .Values.controller.endedClaimsSeconds | int64 }}
        - --max-requests-per-namespace={{ .Values.controller.maxRequestsPerNamespace | int64 }}
        - --released-claims-seconds={{ .Values.controller.releasedClaimsSeconds | int64 }}
        - --reuse-claims={{ .Values.controller.reuseClaims }}
        {{- if include "sluice.webhook.isServed" . }}
        {{- include "sluice.webhook.arguments" . | nindent 8 }}
        {{- end }}
        {{- with include "sluice.strings" .Values.extraArgs | fromJsonArray }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        ports:
        - {name: metrics, containerPort: {{ include "sluice.metricsPort" . }}}
        - {name: health, containerPort: {{ include "sluice.healthPort" . }}}
        {{- if include "sluice.webhook.isServed" . }}
        - {name: webhook, containerPort: {{ include "sluice.webhook.port" . }}}
        {{- end }}
        livenessProbe:
          httpGet: {path: /healthz, port: health}
          periodSeconds: 10
          failureThreshold: 3
        readinessProbe:
          httpGet: {path: /readyz, port: health}
          periodSeconds: 5
      {{- with .Values.controller.topologySpreadConstraints }}
      topologySpreadConstraints:
      {{- range . }}
      {{- $constraint := deepCopy . }}
      {{- if not .labelSelector }}
      {{- $_ := set $constraint "labelSelector" (dict "matchLabels" (include "sluice.selectorLabels" $ | fromYaml)) }}
      {{- end }}
      {{- /* If the previous ReplicaSet's pods counted too, a rollout would move replicas that share a node together. */}}
      {{- if not (or (hasKey . "matchLabelKeys") (contains "pod-template-hash" (toJson .labelSelector))) }}
      {{- $_ := set $constraint "matchLabelKeys" (list "pod-template-hash") }}
      {{- end }}
      - {{- toYaml $constraint | nindent 8 }}
      {{- end }}
      {{- end }}
