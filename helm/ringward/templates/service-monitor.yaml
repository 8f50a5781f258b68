{{- if .Values.monitoring.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "ringward.name" . | toYaml }}
  {{- include "ringward.namespaced-with" (list . .Values.monitoring.serviceMonitor.labels) | nindent 2 }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "ringward.release-labels" . | nindent 6 }}
      app.kubernetes.io/component: peers
  endpoints:
    - port: operations
      path: /metrics
      interval: {{ .Values.monitoring.serviceMonitor.interval }}
{{- end }}
