{{- if and .Values.networkPolicy.enabled (not .Values.sidecar.enabled) }}
{{- $isGossiping := and .Values.cluster.enabled (eq .Values.cluster.membership.engine "serf") -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "ringward.name" . | toYaml }}
  {{- include "ringward.namespaced" . | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "ringward.node-labels" . | nindent 6 }}
  policyTypes: [Ingress{{ if .Values.networkPolicy.egress.restricted }}, Egress{{ end }}]
  ingress:
    - ports: [{port: {{ .Values.ports.grpc }}}, {port: {{ .Values.ports.http }}}]
      {{- with .Values.networkPolicy.clients }}
      from:
        {{- toYaml . | nindent 8 }}
        - podSelector:
            matchLabels:
              {{- include "ringward.release-labels" $ | nindent 14 }}
              app.kubernetes.io/component: test
        {{- if ($.Values.sync).enabled }}
        - podSelector:
            matchLabels: {{- include "ringward.sync-labels" $ | nindent 14 }}
        {{- end }}
      {{- end }}
    {{- if .Values.cluster.enabled }}
    - ports:
        - {port: {{ .Values.ports.peers }}}
        {{- if $isGossiping }}
        - {port: {{ .Values.ports.gossip }}}
        - {port: {{ .Values.ports.gossip }}, protocol: UDP}
        {{- end }}
      from:
        - podSelector:
            matchLabels: {{- include "ringward.node-labels" . | nindent 14 }}
        {{- with .Values.networkPolicy.peers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    {{- end }}
    {{- with .Values.networkPolicy.monitoring }}
    - ports: [{port: {{ $.Values.ports.operations }}}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
  {{- if .Values.networkPolicy.egress.restricted }}
  egress:
    - ports: [{port: 53, protocol: UDP}, {port: 53}]
    {{- if .Values.cluster.enabled }}
    - ports:
        - {port: {{ .Values.ports.peers }}}
        {{- if $isGossiping }}
        - {port: {{ .Values.ports.gossip }}}
        - {port: {{ .Values.ports.gossip }}, protocol: UDP}
        {{- end }}
      to:
        - podSelector:
            matchLabels: {{- include "ringward.node-labels" . | nindent 14 }}
    {{- end }}
    {{- if eq .Values.zone.from "node" }}
    - ports: [{port: 443}, {port: 6443}] # the API server, of which nodes ask their zone
    {{- end }}
    {{- with .Values.networkPolicy.egress.rules }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- end }}
{{- end }}
