{{- range $name, $keys := .Values.externalSecrets.secrets }}
---
apiVersion: external-secrets.io/v1
kind: ExternalSecret
metadata:
  name: {{ $name | toYaml }}
  {{- include "ringward.namespaced" $ | nindent 2 }}
spec:
  refreshInterval: {{ $.Values.externalSecrets.refreshInterval }}
  secretStoreRef: {{- $.Values.externalSecrets.store | toYaml | nindent 4 }}
  target: {name: {{ $name | toYaml }}, creationPolicy: Owner}
  data:
    {{- range $key, $place := $keys }}
    - secretKey: {{ $key | toYaml }}
      remoteRef: {{- $place | toYaml | nindent 8 }}
    {{- end }}
{{- end }}
