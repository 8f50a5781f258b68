{{/* Read a new value as `(.section).name`: helm upgrade --reuse-values leaves out the defaults that the installed chart lacks. */}}

{{/* What things are called. A name is written with toYaml, which quotes one such as 2024 or true. */}}

{{- define "ringward.name" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 40 | trimSuffix "-" -}}
{{- else if contains .Chart.Name .Release.Name -}}
{{- .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- else -}}
{{- /* A parent chart's alias replaces the name, and may have capitals and underscores. */ -}}
{{- printf "%s-%s" .Release.Name .Chart.Name | lower | replace "_" "-" | trunc 40 | trimSuffix "-" -}}
{{- end -}}
{{- end }}

{{/* Named after its content: each revision keeps its own configuration, and a change makes new pods. */}}
{{- define "ringward.config-name" -}}
{{ include "ringward.name" . }}-config-{{ include "ringward.files" . | sha256sum | trunc 10 }}
{{- end }}

{{- define "ringward.peers-name" -}}
{{ include "ringward.name" . }}-peers
{{- end }}

{{- define "ringward.account-name" -}}
{{- if .Values.serviceAccount.name -}}
{{ .Values.serviceAccount.name }}
{{- else -}}
{{ .Values.serviceAccount.create | ternary (include "ringward.name" .) "default" }}
{{- end -}}
{{- end }}

{{- define "ringward.zone-reader-name" -}}
{{ .Release.Namespace }}-{{ include "ringward.name" . }}-zone
{{- end }}

{{- define "ringward.image" -}}
{{- if .Values.image.digest -}}
{{ .Values.image.repository }}@{{ .Values.image.digest }}
{{- else -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end -}}
{{- end }}

{{- define "ringward.public-tls-secret" -}}
{{ .Values.tls.public.secretName | default (printf "%s-public-tls" (include "ringward.name" .)) }}
{{- end }}

{{- define "ringward.peers-tls-secret" -}}
{{ .Values.tls.peers.secretName | default (printf "%s-peers-tls" (include "ringward.name" .)) }}
{{- end }}

{{/* The name in the certificate that all nodes show each other. */}}
{{- define "ringward.peers-tls-name" -}}
{{ include "ringward.peers-name" . }}.{{ .Release.Namespace }}.svc
{{- end }}
