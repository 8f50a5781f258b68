{{- if and .Values.serviceAccount.create (not .Values.sidecar.enabled) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "ringward.account-name" . | toYaml }}
  {{- include "ringward.namespaced" . | nindent 2 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
