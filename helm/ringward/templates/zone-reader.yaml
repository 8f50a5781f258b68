{{- if eq .Values.zone.from "node" }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "ringward.zone-reader-name" . }}
  labels: {{- include "ringward.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "ringward.zone-reader-name" . }}
  labels: {{- include "ringward.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ include "ringward.zone-reader-name" . }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "ringward.account-name" . | toYaml }}, namespace: {{ .Release.Namespace | toYaml }}}
{{- end }}
