{{- if .Values.monitoring.rules.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "ringward.name" . }}
  {{- include "ringward.namespaced" . | nindent 2 }}
    {{- with .Values.monitoring.rules.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- $runbook := printf "runbook_url: %s#" .Values.monitoring.rules.runbook }}
  {{- .Files.Get "files/alerts.yaml" | trim | replace "runbook_url: docs/reference/alerts.md#" $runbook | nindent 2 }}
{{- end }}
