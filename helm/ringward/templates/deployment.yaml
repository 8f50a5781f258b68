{{- include "ringward.check" . }}
{{- if not .Values.sidecar.enabled }}
{{- $hasVolume := eq .Values.database.engine "sqlite" -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "ringward.name" . }}
  {{- include "ringward.namespaced" . | nindent 2 }}
  {{- $replicas := include "ringward.replicas" . }}
  {{- if $replicas }}
  annotations:
    ringward/sets-replicas: "true"
  {{- end }}
spec:
  {{- with $replicas }}
  replicas: {{ . }}
  {{- end }}
  revisionHistoryLimit: 5
  strategy:
    {{- if $hasVolume }}
    type: Recreate
    {{- else }}
    type: RollingUpdate
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
    {{- end }}
  selector:
    matchLabels: {{- include "ringward.node-labels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "ringward.node-labels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        kubectl.kubernetes.io/default-container: ringward
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "ringward.pod-basics" . | nindent 6 }}
      terminationGracePeriodSeconds: {{ include "ringward.grace-seconds" . }}
      {{- include "ringward.spread" . | nindent 6 }}
      {{- with print (include "ringward.extra-init-containers" .) (include "ringward.containers-before" .) }}
      initContainers: {{- . | trim | nindent 8 }}
      {{- end }}
      containers:
        - {{ include "ringward.container" . | nindent 10 | trim }}
        {{- range .Values.extraContainers }}
        {{- include "ringward.extra-container" . | trim | nindent 8 }}
        {{- end }}
      volumes:
        {{- include "ringward.volumes" . | nindent 8 }}
        {{- if $hasVolume }}
        - name: data
          persistentVolumeClaim: {claimName: {{ .Values.persistence.existingClaim | default (include "ringward.name" .) }}}
        {{- end }}
        {{- with include "ringward.volumes-before" . }}
        {{- . | trim | nindent 8 }}
        {{- end }}
{{- end }}
