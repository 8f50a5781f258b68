{{- if eq .Values.migrations.by "job" }}
{{- $spec := include "ringward.migration" . }}
{{- /*
Not a hook: pre-install would run before its Secrets and service account exist, and post-upgrade would deadlock with the
nodes. No TTL, or Argo CD would recreate it. A Job cannot be changed or run again, so each revision and spec has its own.
*/}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "ringward.name" . }}-migrate-{{ printf "%d %s" .Release.Revision $spec | sha256sum | trunc 8 }}
  {{- include "ringward.namespaced" . | nindent 2 }}
  {{- with .Values.migrations.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- $spec | nindent 2 }}
{{- end }}

{{- define "ringward.migration" -}}
{{- $login := empty .Values.migrations.uriSecret.name | ternary .Values.database .Values.migrations -}}
{{- /* Nodes wait for it for ever, so it must outlast an outage of the database. The time limit is that of one pod. */ -}}
backoffLimit: 1000
template:
  metadata:
    labels:
      {{- include "ringward.release-labels" . | nindent 6 }}
      app.kubernetes.io/component: migration
      {{- with include "ringward.merged" (list .Values.commonLabels .Values.migrations.podLabels) }}
      {{- . | nindent 6 }}
      {{- end }}
    {{- with .Values.migrations.podAnnotations }}
    annotations: {{- toYaml . | nindent 6 }}
    {{- end }}
  spec:
    {{- include "ringward.pod-basics" . | nindent 4 }}
    {{- with (.Values.affinity).nodeAffinity }}
    affinity: {{- dict "nodeAffinity" . | toYaml | nindent 6 }}
    {{- end }}
    restartPolicy: OnFailure
    activeDeadlineSeconds: {{ .Values.migrations.timeoutSeconds }}
    {{- with include "ringward.extra-init-containers" . }}
    initContainers: {{- . | trim | nindent 6 }}
    {{- end }}
    containers:
      - name: migrate
        image: {{ include "ringward.image" . | toYaml }}
        imagePullPolicy: {{ .Values.image.pullPolicy }}
        args: [migrate, up, --config, /etc/ringward/database.yaml]
        {{- include "ringward.variables" (list . (include "ringward.migration-environment" .)) | nindent 8 }}
        {{- with .Values.migrations.resources }}
        resources: {{- toYaml . | nindent 10 }}
        securityContext: {{- include "ringward.container-security" . | nindent 10 }}
        {{- else }}
        {{- include "ringward.small-container" . | nindent 8 }}
        {{- end }}
        volumeMounts:
          - {name: ringward-config, mountPath: /etc/ringward, readOnly: true}
          - {name: ringward-tmp, mountPath: /tmp}
          {{- with include "ringward.database-mounts" (list . $login) }}
          {{- . | trim | nindent 10 }}
          {{- end }}
    volumes: {{- include "ringward.database-volumes" (list . $login) | nindent 6 }}
{{- end }}
