{{- if not .Values.sidecar.enabled }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ringward.name" . | toYaml }}
  {{- include "ringward.namespaced" . | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- with .Values.service.loadBalancerClass }}
  loadBalancerClass: {{ . | quote }}
  {{- end }}
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.service.externalTrafficPolicy }}
  externalTrafficPolicy: {{ . }}
  {{- end }}
  {{- with .Values.service.trafficDistribution }}
  trafficDistribution: {{ . }}
  {{- end }}
  selector: {{- include "ringward.node-labels" . | nindent 4 }}
  ports: {{- include "ringward.public-ports" . | nindent 4 }}
{{- if .Values.service.headless }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ringward.name" . }}-clients
  {{- include "ringward.namespaced" . | nindent 2 }}
spec:
  clusterIP: None
  selector: {{- include "ringward.node-labels" . | nindent 4 }}
  ports: {{- include "ringward.public-ports" . | nindent 4 }}
{{- end }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ringward.peers-name" . }}
  {{- include "ringward.namespaced-with" (list . (dict "app.kubernetes.io/component" "peers")) | nindent 2 }}
spec:
  clusterIP: None
  {{- if eq .Values.cluster.ipFamily "IPv6" }}
  ipFamilies: [IPv6]
  {{- end }}
  publishNotReadyAddresses: true # nodes that have only just started find each other, and are scraped
  selector: {{- include "ringward.node-labels" . | nindent 4 }}
  ports:
    {{- if .Values.cluster.enabled }}
    - {name: peers, port: {{ .Values.ports.peers }}, appProtocol: kubernetes.io/h2c}
    {{- end }}
    - {name: operations, port: {{ .Values.ports.operations }}}
    {{- if and .Values.cluster.enabled (eq .Values.cluster.membership.engine "serf") }}
    - {name: gossip, port: {{ .Values.ports.gossip }}}
    - {name: gossip-udp, port: {{ .Values.ports.gossip }}, protocol: UDP}
    {{- end }}

{{- define "ringward.public-ports" -}}
- {name: grpc, port: {{ .Values.ports.grpc }}, appProtocol: {{ .Values.tls.public.enabled | ternary "https" "kubernetes.io/h2c" }}}
- {name: http, port: {{ .Values.ports.http }}, appProtocol: {{ .Values.tls.public.enabled | ternary "https" "http" }}}
{{- end }}
