{{- if .Values.monitoring.rules.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "ringward.name" . | toYaml }}
  {{- include "ringward.namespaced-with" (list . .Values.monitoring.rules.labels) | nindent 2 }}
spec:
  {{- $runbook := printf "runbook_url: %s#" .Values.monitoring.rules.runbook }}
  {{- .Files.Get "files/alerts.yaml" | trim | replace "runbook_url: docs/reference/alerts.md#" $runbook | nindent 2 }}
{{- end }}
