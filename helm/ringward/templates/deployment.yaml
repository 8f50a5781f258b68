{{- include "ringward.check" . }}
{{- if not .Values.sidecar.enabled }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "ringward.name" . | toYaml }}
  {{- include "ringward.namespaced-with" (list . .Values.deploymentLabels) | nindent 2 }}
  {{- $replicas := include "ringward.replicas" . }}
  {{- with include "ringward.merged" (list .Values.deploymentAnnotations (empty $replicas | ternary dict (dict "ringward/sets-replicas" "true"))) }}
  annotations: {{- . | nindent 4 }}
  {{- end }}
spec:
  {{- with $replicas }}
  replicas: {{ . }}
  {{- end }}
  revisionHistoryLimit: 5
  strategy:
    {{- if eq .Values.database.engine "sqlite" }}
    type: Recreate
    {{- else }}
    type: RollingUpdate
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
    {{- end }}
  selector:
    matchLabels: {{- include "ringward.node-labels" . | nindent 6 }}
  {{- $revision := dict }}
  {{- if include "ringward.needs-revision-label" . }}
  {{- $revision = dict "ringward/revision" (include "ringward.node-template" (list . dict) | sha256sum | trunc 10) }}
  {{- end }}
  template: {{- include "ringward.node-template" (list . $revision) | nindent 4 }}
{{- end }}

{{- /* Given: the root context, and the revision's labels. */}}
{{- define "ringward.node-template" -}}
{{- $revision := last . -}}
{{- with first . -}}
metadata:
  labels: {{- include "ringward.merged" (list .Values.commonLabels .Values.podLabels (include "ringward.node-labels" . | fromYaml) $revision) | nindent 4 }}
  annotations: {{- include "ringward.merged" (list (dict "kubectl.kubernetes.io/default-container" "ringward") .Values.podAnnotations) | nindent 4 }}
spec:
  {{- include "ringward.pod-basics" . | nindent 2 }}
  terminationGracePeriodSeconds: {{ include "ringward.grace-seconds" . }}
  {{- include "ringward.spread" . | nindent 2 }}
  {{- with include "ringward.affinity" (list . $revision) }}
  affinity: {{- . | nindent 4 }}
  {{- end }}
  {{- with print (include "ringward.extra-init-containers" .) (include "ringward.containers-before" .) }}
  initContainers: {{- . | trim | nindent 4 }}
  {{- end }}
  containers:
    - {{ include "ringward.container" . | nindent 6 | trim }}
    {{- range .Values.extraContainers }}
    {{- include "ringward.extra-container" . | trim | nindent 4 }}
    {{- end }}
  volumes:
    {{- include "ringward.volumes" . | nindent 4 }}
    {{- if eq .Values.database.engine "sqlite" }}
    - name: data
      persistentVolumeClaim: {claimName: {{ .Values.persistence.existingClaim | default (include "ringward.name" .) | toYaml }}}
    {{- end }}
    {{- with include "ringward.volumes-before" . }}
    {{- . | trim | nindent 4 }}
    {{- end }}
{{- end }}
{{- end }}
