{{- if and .Values.disruptionBudget.enabled (not .Values.sidecar.enabled) }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "ringward.name" . | toYaml }}
  {{- include "ringward.namespaced" . | nindent 2 }}
spec:
  maxUnavailable: {{ .Values.disruptionBudget.maxUnavailable }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "ringward.node-labels" . | nindent 6 }}
{{- end }}
