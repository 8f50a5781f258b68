{{- $name := include "ringward.config-name" . -}}
{{- include "ringward.config-map" (list . $name (include "ringward.files" . | fromYaml)) }}
{{- /*
Helm deletes what a revision no longer renders, even if the upgrade then fails. So the ConfigMaps of earlier revisions
are rendered, unchanged, for as long as a pod mounts them: their ReplicaSets must be able to replace pods.
*/}}
{{- $pattern := printf "^%s(-config-[0-9a-f]{10})?$" (include "ringward.name" . | regexQuoteMeta) }}
{{- $mounted := list }}
{{- if .Release.IsUpgrade }}
  {{- range concat ((lookup "v1" "Pod" .Release.Namespace "").items | default list) (include "ringward.live-templates" . | fromJsonArray) }}
    {{- range .spec.volumes }}
      {{- $mounted = append $mounted (dig "configMap" "name" "" .) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- range without ($mounted | uniq | sortAlpha) $name }}
{{- if regexMatch $pattern . }}
{{- with lookup "v1" "ConfigMap" $.Release.Namespace . }}
{{- if eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" .) $.Release.Name }}
---
{{ include "ringward.config-map" (list $ .metadata.name .data) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Given: the root context, a name and the data. */}}
{{- define "ringward.config-map" -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ index . 1 | toYaml }}
  {{- include "ringward.namespaced" (index . 0) | nindent 2 }}
  annotations:
    argocd.argoproj.io/sync-options: PruneLast=true # Argo CD has no lookup; it then deletes it once the rollout is done
data: {{- index . 2 | toYaml | nindent 2 }}
{{- end }}

{{- /* The pod templates of the ReplicaSets that want pods, which may have none at this moment. */}}
{{- define "ringward.live-templates" -}}
{{- $templates := list }}
{{- range (lookup "apps/v1" "ReplicaSet" .Release.Namespace "").items }}
  {{- if .spec.replicas }}
    {{- $templates = append $templates .spec.template }}
  {{- end }}
{{- end }}
{{- toJson $templates }}
{{- end }}

{{- define "ringward.files" -}}
config.yaml: |
  {{- include "ringward.config" . | nindent 2 }}
{{- if eq .Values.migrations.by "job" }}
database.yaml: |
  {{- include "ringward.database-config" . | nindent 2 }}
{{- end }}
{{- if eq .Values.zone.from "node" }}
zone.py: |
  {{- .Files.Get "files/zone.py" | trim | nindent 2 }}
{{- end }}
{{- if and .Values.cluster.enabled (eq .Values.cluster.membership.engine "serf") }}
serf.json: '{"leave_on_terminate": true}'
{{- end }}
{{- end }}
