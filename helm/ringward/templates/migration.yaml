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
spec:
  {{- $spec | nindent 2 }}
{{- end }}

{{- define "ringward.migration" -}}
{{- /* Nodes wait for it for ever, so it must outlast an outage of the database. The time limit is that of one pod. */ -}}
backoffLimit: 1000
template:
  metadata:
    labels:
      {{- include "ringward.release-labels" . | nindent 6 }}
      app.kubernetes.io/component: migration
  spec:
    {{- include "ringward.pod-basics" . | nindent 4 }}
    restartPolicy: OnFailure
    activeDeadlineSeconds: {{ .Values.migrations.timeoutSeconds }}
    {{- with include "ringward.extra-init-containers" . }}
    initContainers: {{- . | trim | nindent 6 }}
    {{- end }}
    containers:
      - name: migrate
        image: {{ include "ringward.image" . }}
        imagePullPolicy: {{ .Values.image.pullPolicy }}
        args: [migrate, up, --config, /etc/ringward/database.yaml]
        env:
          {{- if .Values.migrations.uriSecret.name }}
          {{- include "ringward.secret" (list "RINGWARD_DATABASE_URI" .Values.migrations.uriSecret) | trim | nindent 10 }}
          {{- with include "ringward.database-ca-environment" . }}
          {{- . | trim | nindent 10 }}
          {{- end }}
          {{- else }}
          {{- include "ringward.database-environment" . | trim | nindent 10 }}
          {{- end }}
        {{- include "ringward.small-container" . | nindent 8 }}
        volumeMounts:
          - {name: ringward-config, mountPath: /etc/ringward, readOnly: true}
          - {name: ringward-tmp, mountPath: /tmp}
          {{- with include "ringward.database-mounts" . }}
          {{- . | trim | nindent 10 }}
          {{- end }}
    volumes: {{- include "ringward.database-volumes" . | nindent 6 }}
{{- end }}
