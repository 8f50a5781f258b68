{{/* The labels of objects and pods. Selectors use only release-labels, node-labels and sync-labels, which no value changes. */}}

{{/* The given mappings as one, or nothing if that is empty. A later one takes precedence, and any may be nil. */}}
{{- define "ringward.merged" -}}
{{- $merged := dict -}}
{{- range $mapping := . -}}
  {{- range $name, $value := $mapping -}}
    {{- $_ := set $merged $name $value -}}
  {{- end -}}
{{- end -}}
{{- with $merged -}}
{{- toYaml . -}}
{{- end -}}
{{- end }}

{{- define "ringward.namespaced" -}}
{{ include "ringward.namespaced-with" (list .) }}
{{- end }}

{{/* Given: the root context, then mappings with labels of this object alone, which take precedence. */}}
{{- define "ringward.namespaced-with" -}}
{{- $root := first . -}}
namespace: {{ $root.Release.Namespace | toYaml }}
labels: {{- include "ringward.merged" (prepend (rest .) (include "ringward.labels" $root | fromYaml)) | nindent 2 }}
{{- end }}

{{- define "ringward.labels" -}}
{{- $labels := include "ringward.release-labels" . | fromYaml -}}
{{- $_ := set $labels "app.kubernetes.io/managed-by" .Release.Service -}}
{{- $_ := set $labels "app.kubernetes.io/version" .Chart.AppVersion -}}
{{- $_ := set $labels "helm.sh/chart" (printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_") -}}
{{- include "ringward.merged" (list $labels .Values.commonLabels) -}}
{{- end }}

{{- define "ringward.release-labels" -}}
app.kubernetes.io/instance: {{ .Release.Name | toYaml }}
app.kubernetes.io/name: {{ .Chart.Name | toYaml }}
{{- end }}

{{/* Which pods are nodes. As sidecars they carry the application's labels, and one of ours. */}}
{{- define "ringward.node-labels" -}}
{{- if .Values.sidecar.enabled -}}
ringward/nodes-of: {{ include "ringward.name" . | toYaml }}
{{- else -}}
app.kubernetes.io/component: node
{{ include "ringward.release-labels" . }}
{{- end }}
{{- end }}

{{/* Which pods are sync workers. */}}
{{- define "ringward.sync-labels" -}}
app.kubernetes.io/component: sync
{{ include "ringward.release-labels" . }}
{{- end }}

{{/* The user's labels that would change what a selector matches, as a JSON list of problems. */}}
{{- define "ringward.label-problems" -}}
{{- $selected := list "app.kubernetes.io/component" "app.kubernetes.io/instance" "app.kubernetes.io/name" "pod-template-hash" "ringward/nodes-of" "ringward/revision" -}}
{{- $problem := "%s: the chart selects by the label %s, so it can't be set to %q; choose another label" -}}
{{- $problems := list -}}
{{- range $place, $labels := dict "commonLabels" .Values.commonLabels "migrations.podLabels" .Values.migrations.podLabels "sync.podLabels" (.Values.sync).podLabels "test.podLabels" .Values.test.podLabels -}}
  {{- range $name, $value := $labels -}}
    {{- if has $name $selected -}}
      {{- $problems = append $problems (printf $problem $place $name $value) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- /* podLabels may repeat the nodes' own labels with the same values, which changes nothing. */ -}}
{{- range $name, $own := include "ringward.node-labels" . | fromYaml -}}
  {{- $value := dig $name $own ($.Values.podLabels | default dict) -}}
  {{- if ne $value $own -}}
    {{- $problems = append $problems (printf $problem "podLabels" $name $value) -}}
  {{- end -}}
{{- end -}}
{{- toJson $problems -}}
{{- end }}
