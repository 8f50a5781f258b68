{{- if (.Values.sync).enabled }}
{{- $sync := include "ringward.sync-values" . | fromJson }}
{{- $name := print (include "ringward.name" .) "-sync" }}
{{- $labels := include "ringward.sync-labels" . }}
{{- $metadata := include "ringward.namespaced-with" (list . (fromYaml $labels)) }}
{{- /*
Unlike the nodes' ConfigMap, this one is not named after its content. A pod of the old revision that starts during a
rollout would otherwise install the old file again.
*/}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  {{- $metadata | nindent 2 }}
data: {{- dict "sync.yaml" $sync.tables | toYaml | nindent 2 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  {{- $metadata | nindent 2 }}
spec:
  replicas: {{ $sync.replicas | int }}
  revisionHistoryLimit: 5
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- include "ringward.merged" (list .Values.commonLabels $sync.podLabels (fromYaml $labels)) | nindent 8 }}
      {{- $own := dict "kubectl.kubernetes.io/default-container" "sync" "ringward/tables-checksum" (sha256sum $sync.tables) }}
      annotations: {{- include "ringward.merged" (list $sync.podAnnotations $own) | nindent 8 }}
    spec: {{- include "ringward.sync-pod" . | nindent 6 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- $metadata | nindent 2 }}
spec:
  clusterIP: None
  {{- if eq .Values.cluster.ipFamily "IPv6" }}
  ipFamilies: [IPv6]
  {{- end }}
  publishNotReadyAddresses: true # a worker that cannot start is a target that is down
  selector: {{- $labels | nindent 4 }}
  ports:
    - {name: operations, port: {{ .Values.ports.operations }}}
{{- if .Values.monitoring.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  {{- include "ringward.namespaced-with" (list . .Values.monitoring.serviceMonitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  endpoints:
    - port: operations
      path: /metrics
      interval: {{ .Values.monitoring.serviceMonitor.interval }}
      # RingwardSyncDown knows this job. In the nodes' job, the alerts would count a worker as a node.
      relabelings: [{action: replace, targetLabel: job, replacement: ringward-sync}]
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  {{- $metadata | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- $labels | nindent 6 }}
  policyTypes: [Ingress{{ if .Values.networkPolicy.egress.restricted }}, Egress{{ end }}]
  {{- with .Values.networkPolicy.monitoring }}
  ingress:
    - ports: [{port: {{ $.Values.ports.operations }}}]
      from: {{- toYaml . | nindent 8 }}
  {{- end }}
  {{- if .Values.networkPolicy.egress.restricted }}
  egress:
    - ports: [{port: 53, protocol: UDP}, {port: 53}]
    - ports: [{port: {{ .Values.ports.grpc }}}]
      to:
        - podSelector:
            matchLabels: {{- include "ringward.node-labels" . | nindent 14 }}
    {{- with $sync.egressRules }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
