{{- if and (eq .Values.database.engine "sqlite") (not .Values.persistence.existingClaim) (not .Values.sidecar.enabled) }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include "ringward.name" . | toYaml }}
  {{- include "ringward.namespaced" . | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [{{ .Values.persistence.accessMode }}]
  {{- with .Values.persistence.storageClass }}
  storageClassName: {{ toYaml . }}
  {{- end }}
  resources:
    requests: {storage: {{ .Values.persistence.size }}}
{{- end }}
