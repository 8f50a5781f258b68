{{- if not .Values.sidecar.enabled }}
{{- range $protocol := list "grpc" "http" }}
{{- $way := index $.Values.ingress $protocol }}
{{- if $way.host }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ include "ringward.name" $ }}-{{ $protocol }}
  {{- include "ringward.namespaced" $ | nindent 2 }}
  {{- /* By default, ingress-nginx repeats a DELETE after a lost answer. Every gRPC call is a POST. */}}
  {{- $defaults := eq $protocol "http" | ternary (dict "nginx.ingress.kubernetes.io/proxy-next-upstream" "off") dict }}
  {{- with merge dict ($way.annotations | default dict) $defaults }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with $.Values.ingress.className }}
  ingressClassName: {{ toYaml . }}
  {{- end }}
  {{- with $way.tlsSecret }}
  tls: [{hosts: [{{ $way.host | quote }}], secretName: {{ toYaml . }}}]
  {{- end }}
  rules:
    - host: {{ $way.host | quote }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend: {service: {name: {{ include "ringward.name" $ | toYaml }}, port: {name: {{ $protocol }}}}}
{{- end }}
{{- end }}
{{- end }}
