{{/* The container of a node: in the pods of the Deployment, and beside an application. */}}
{{- define "ringward.container" -}}
{{- /* Port names are shared by a pod's containers, and an application is likely to use http and grpc. */ -}}
{{- $prefix := .Values.sidecar.enabled | ternary "rw-" "" -}}
{{- $decisions := include "ringward.decision-file" . | fromJson -}}
name: ringward
image: {{ include "ringward.image" . | toYaml }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
args: [serve, --config, /etc/ringward/config.yaml]
{{- with $decisions.workingFolder }}
workingDir: {{ . }}
{{- end }}
{{ include "ringward.variables" (list . (include "ringward.environment" .)) }}
ports:
  - {name: {{ $prefix }}grpc, containerPort: {{ .Values.ports.grpc }}}
  - {name: {{ $prefix }}http, containerPort: {{ .Values.ports.http }}}
  {{- if .Values.cluster.enabled }}
  - {name: {{ $prefix }}peers, containerPort: {{ .Values.ports.peers }}}
  {{- end }}
  - {name: {{ $prefix }}operations, containerPort: {{ .Values.ports.operations }}}
startupProbe:
  httpGet: {path: /livez, port: {{ $prefix }}operations}
  periodSeconds: 2
  failureThreshold: {{ div (add .Values.startup.seconds 1) 2 }}
livenessProbe:
  httpGet: {path: /livez, port: {{ $prefix }}operations}
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet: {path: /readyz, port: {{ $prefix }}operations}
  periodSeconds: 2
  timeoutSeconds: 2
  failureThreshold: 2
lifecycle:
  preStop:
    sleep: {seconds: {{ include "ringward.pre-stop-seconds" . }}}
resources: {{- .Values.resources | default (include "ringward.size" . | fromYaml).resources | toYaml | nindent 2 }}
securityContext: {{- include "ringward.container-security" . | nindent 2 }}
volumeMounts:
  - {name: {{ (eq .Values.zone.from "node") | ternary "config-with-zone" "ringward-config" }}, mountPath: /etc/ringward, readOnly: true}
  - {name: ringward-tmp, mountPath: /tmp}
  {{- if eq .Values.database.engine "sqlite" }}
  - {name: data, mountPath: /data}
  {{- end }}
  {{- with $decisions.folder }}
  - {name: ringward-decision-folder, mountPath: {{ . }}}
  {{- end }}
  {{- if (.Values.authn.keysSecret).name }}
  - {name: ringward-keys, mountPath: /keys, readOnly: true} {{- /* a folder: Kubernetes does not update a subPath */}}
  {{- end }}
  {{- if .Values.tls.public.enabled }}
  - {name: ringward-public-tls, mountPath: /tls/public, readOnly: true}
  {{- end }}
  {{- if and .Values.cluster.enabled .Values.tls.peers.enabled }}
  - {name: ringward-peers-tls, mountPath: /tls/peers, readOnly: true}
  {{- end }}
  {{- with include "ringward.database-mounts" (list . .Values.database) }}
  {{- . | trim | nindent 2 }}
  {{- end }}
{{- end }}

{{/*
Mounts of every container that connects to the database, and their volumes. Given: the root context, and the section of
the values that has the container's password.
*/}}
{{- define "ringward.database-mounts" -}}
{{- include "ringward.password-mount" (last .) }}
{{- with first . }}
{{- if or (.Values.database.caSecret).name (.Values.database.caConfigMap).name }}
- {name: ringward-database-ca, mountPath: /tls/database, readOnly: true}
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end }}
{{- end }}

{{- define "ringward.database-volumes" -}}
{{- $login := last . -}}
{{- with first . -}}
- name: ringward-config
  configMap: {name: {{ include "ringward.config-name" . }}}
- name: ringward-tmp
  emptyDir: {sizeLimit: 64Mi}
{{- include "ringward.password-volume" $login }}
{{- with .Values.database }}
{{- if (.caSecret).name }}
- name: ringward-database-ca
  secret: {secretName: {{ (.caSecret).name | quote }}, items: [{key: {{ .caSecret.key | default "ca.crt" | quote }}, path: ca.crt}]}
{{- else if (.caConfigMap).name }}
- name: ringward-database-ca
  configMap: {name: {{ (.caConfigMap).name | quote }}, items: [{key: {{ .caConfigMap.key | default "ca.crt" | quote }}, path: ca.crt}]}
{{- end }}
{{- end }}
{{- with .Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end }}
{{- end }}

{{/* Volumes the container mounts, wherever it is. */}}
{{- define "ringward.volumes" -}}
{{ include "ringward.database-volumes" (list . .Values.database) }}
{{- if (include "ringward.decision-file" . | fromJson).folder }}
- name: ringward-decision-folder
  emptyDir: {} {{- /* no sizeLimit, which would evict the pod: the log's rotation bounds it */}}
{{- end }}
{{- with .Values.authn.keysSecret }}
{{- if .name }}
- name: ringward-keys
  secret: {secretName: {{ .name | quote }}, items: [{key: {{ .key | default "keys.yaml" | quote }}, path: keys.yaml}]}
{{- end }}
{{- end }}
{{- if .Values.tls.public.enabled }}
- name: ringward-public-tls
  secret: {secretName: {{ include "ringward.public-tls-secret" . | toYaml }}, defaultMode: 0440}
{{- end }}
{{- if and .Values.cluster.enabled .Values.tls.peers.enabled }}
- name: ringward-peers-tls
  secret: {secretName: {{ include "ringward.peers-tls-secret" . | toYaml }}, defaultMode: 0440}
{{- end }}
{{- end }}

{{- define "ringward.pod-security" -}}
runAsNonRoot: true
{{- with .Values.runAsUser }}
runAsUser: {{ . | int }}
runAsGroup: {{ . | int }}
fsGroup: {{ . | int }}
fsGroupChangePolicy: OnRootMismatch
{{- end }}
seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "ringward.container-security" -}}
allowPrivilegeEscalation: false
capabilities: {drop: [ALL]}
readOnlyRootFilesystem: true
{{- end }}

{{/* What pods of ours have in common, whatever they do. */}}
{{- define "ringward.pod-basics" -}}
serviceAccountName: {{ include "ringward.account-name" . | toYaml }}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{- include "ringward.pod-security" . | nindent 2 }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ toYaml . }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
