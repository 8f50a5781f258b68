{{- if not .Values.sidecar.enabled }}
{{- $name := include "ringward.name" . }}
{{- $gateway := .Values.gateway }}
{{- $isGke := eq ($gateway.provider | default "") "gke" }}
{{- $kinds := dict "http" "HTTPRoute" "grpc" (include "ringward.grpc-route-kind" .) }}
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
        - {name: {{ $name | toYaml }}, port: {{ index $.Values.ports $protocol }}}
    {{- if and $gateway.streamTimeout (not $isGke) (eq (index $kinds $protocol) "HTTPRoute") }}
    {{- /* A rule, not a route, of their own: policies that target the route apply to streams too. */}}
    - matches:
        {{- if eq $protocol "http" }}
        - path: {type: RegularExpression, value: "^/v1/tenants/[^/]+/(watch|feed/watch|decisions|schemas/compare)$"}
        {{- else }}
        - path: {type: Exact, value: /base.v1.Watch/Watch}
        - path: {type: Exact, value: /ringward.v1.Feed/Watch}
        - path: {type: Exact, value: /ringward.v1.Insight/Decisions}
        - path: {type: Exact, value: /ringward.v1.Insight/CompareSchema}
        - path: {type: Exact, value: /grpc.health.v1.Health/Watch}
        {{- end }}
      timeouts: {request: {{ $gateway.streamTimeout | quote }}}
      backendRefs:
        - {name: {{ $name | toYaml }}, port: {{ index $.Values.ports $protocol }}}
    {{- end }}
{{- end }}
{{- end }}
{{- if and $isGke (or $gateway.httpHostnames $gateway.grpcHostnames) }}
{{- /* GKE ignores readiness probes, and by default expects 200 from "/" of each port. */}}
{{- $scheme := .Values.tls.public.enabled | ternary "https" "http" }}
---
apiVersion: networking.gke.io/v1
kind: HealthCheckPolicy
metadata:
  name: {{ $name }}-gateway
  {{- include "ringward.namespaced" . | nindent 2 }}
spec:
  targetRef: {group: "", kind: Service, name: {{ $name | toYaml }}}
  default:
    config:
      type: {{ upper $scheme }}
      {{ $scheme }}HealthCheck: {portSpecification: USE_FIXED_PORT, port: {{ .Values.ports.http }}, requestPath: /readyz}
{{- end }}
{{- if eq (include "ringward.backend-tls" .) "rendered" }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata:
  name: {{ $name | toYaml }}
  {{- include "ringward.namespaced" . | nindent 2 }}
spec:
  targetRefs:
    - {group: "", kind: Service, name: {{ $name | toYaml }}}
  validation:
    hostname: {{ ($gateway.backendTLS).hostname | default (printf "%s.%s.svc" $name .Release.Namespace) | quote }}
    {{- if ($gateway.backendTLS).systemCAs }}
    wellKnownCACertificates: System
    {{- else if ($gateway.backendTLS).caConfigMap }}
    caCertificateRefs:
      - {group: "", kind: ConfigMap, name: {{ ($gateway.backendTLS).caConfigMap | quote }}}
    {{- else }}
    caCertificateRefs:
      - {group: "", kind: Secret, name: {{ include "ringward.public-tls-secret" . | toYaml }}}
    {{- end }}
{{- end }}
{{- end }}

{{- /* Not every gateway applies a BackendTLSPolicy to a GRPCRoute; Traefik does not. */}}
{{- define "ringward.grpc-route-kind" -}}
{{- $needsHttp := or .Values.tls.public.enabled (eq (.Values.gateway.provider | default "") "gke") -}}
{{- .Values.gateway.grpcRouteKind | default ($needsHttp | ternary "HTTPRoute" "GRPCRoute") -}}
{{- end }}

{{- /* "rendered", "unsupported" where the cluster's Gateway API is older than 1.4, or empty where none is needed. */}}
{{- define "ringward.backend-tls" -}}
{{- $apis := .Capabilities.APIVersions -}}
{{- if and .Values.tls.public.enabled (dig "backendTLS" "enabled" true .Values.gateway) (or .Values.gateway.httpHostnames .Values.gateway.grpcHostnames) -}}
{{- $isOld := and ($apis.Has "gateway.networking.k8s.io/v1/HTTPRoute") (not ($apis.Has "gateway.networking.k8s.io/v1/BackendTLSPolicy")) -}}
{{- $isOld | ternary "unsupported" "rendered" -}}
{{- end -}}
{{- end }}
