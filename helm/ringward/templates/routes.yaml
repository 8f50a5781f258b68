{{- if not .Values.sidecar.enabled }}
{{- $name := include "ringward.name" . }}
{{- $gateway := .Values.gateway }}
{{- /* Not every gateway applies a BackendTLSPolicy to a GRPCRoute; Traefik does not. */}}
{{- $kinds := dict "http" "HTTPRoute" "grpc" ($gateway.grpcRouteKind | default (.Values.tls.public.enabled | ternary "HTTPRoute" "GRPCRoute")) }}
{{- range $protocol, $hostnames := dict "grpc" $gateway.grpcHostnames "http" $gateway.httpHostnames }}
{{- if $hostnames }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: {{ index $kinds $protocol }}
metadata:
  name: {{ $name }}-{{ $protocol }}
  {{- include "ringward.namespaced" $ | nindent 2 }}
spec:
  parentRefs: {{- $gateway.parentRefs | toYaml | nindent 4 }}
  hostnames: {{- toYaml $hostnames | nindent 4 }}
  rules:
    - backendRefs:
        - {name: {{ $name }}, port: {{ index $.Values.ports $protocol }}}
{{- end }}
{{- end }}
{{- if eq (include "ringward.backend-tls" .) "rendered" }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata:
  name: {{ $name }}
  {{- include "ringward.namespaced" . | nindent 2 }}
spec:
  targetRefs:
    - {group: "", kind: Service, name: {{ $name }}}
  validation:
    hostname: {{ ($gateway.backendTLS).hostname | default (printf "%s.%s.svc" $name .Release.Namespace) | quote }}
    {{- if ($gateway.backendTLS).systemCAs }}
    wellKnownCACertificates: System
    {{- else if ($gateway.backendTLS).caConfigMap }}
    caCertificateRefs:
      - {group: "", kind: ConfigMap, name: {{ ($gateway.backendTLS).caConfigMap | quote }}}
    {{- else }}
    caCertificateRefs:
      - {group: "", kind: Secret, name: {{ include "ringward.public-tls-secret" . }}}
    {{- end }}
{{- end }}
{{- end }}

{{- /* "rendered", "unsupported" where the cluster's Gateway API is older than 1.4, or empty where none is needed. */}}
{{- define "ringward.backend-tls" -}}
{{- $apis := .Capabilities.APIVersions -}}
{{- if and .Values.tls.public.enabled (dig "backendTLS" "enabled" true .Values.gateway) (or .Values.gateway.httpHostnames .Values.gateway.grpcHostnames) -}}
{{- $isOld := and ($apis.Has "gateway.networking.k8s.io/v1/HTTPRoute") (not ($apis.Has "gateway.networking.k8s.io/v1/BackendTLSPolicy")) -}}
{{- $isOld | ternary "unsupported" "rendered" -}}
{{- end -}}
{{- end }}
