{{- if .Values.monitoring.dashboards.enabled }}
{{- range $path, $content := .Files.Glob "files/dashboards/*.json" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "ringward.name" $ }}-dashboard-{{ base $path | trimSuffix ".json" }}
  {{- include "ringward.namespaced-with" (list $ $.Values.monitoring.dashboards.labels) | nindent 2 }}
  {{- with $.Values.monitoring.dashboards.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  {{ base $path }}: |
    {{- $content | toString | trim | nindent 4 }}
{{- end }}
{{- end }}
