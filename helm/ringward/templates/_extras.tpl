{{/*
The user's sidecars and init containers, for every pod that connects to the database. They come before the chart's own,
so a proxy is up for the wait for migrations, and stops last.
*/}}
{{- define "ringward.extra-init-containers" -}}
{{- range .Values.extraSidecars -}}
{{- include "ringward.extra-container" (set (deepCopy .) "restartPolicy" "Always") -}}
{{- end -}}
{{- range .Values.extraInitContainers -}}
{{- include "ringward.extra-container" . -}}
{{- end -}}
{{- end }}

{{/* The given container as a list item. Fields that its security context leaves out are those of a node. */}}
{{- define "ringward.extra-container" -}}
{{- $security := include "ringward.container-security" . | fromYaml -}}
{{- range $field, $value := .securityContext -}}
{{- $_ := set $security $field $value -}}
{{- end -}}
{{ set (deepCopy .) "securityContext" $security | list | toYaml }}
{{ end }}

{{/* Problems of the user's containers, as a JSON list. Kubernetes itself accepts two containers on one port. */}}
{{- define "ringward.extra-problems" -}}
{{- $problems := list -}}
{{- $names := eq .Values.migrations.by "job" | ternary (list "migrate") list -}}
{{- $ports := dict -}}
{{- range $own := append (include "ringward.containers-before" . | fromYamlArray) (include "ringward.container" . | fromYaml) -}}
  {{- $names = append $names .name -}}
  {{- range include "ringward.port-keys" . | fromYamlArray -}}
    {{- $_ := set $ports . $own.name -}}
  {{- end -}}
{{- end -}}
{{- if has "serf" $names -}}
  {{- $_ := set $ports "7373/TCP" "serf" -}}
{{- end -}}
{{- range $value := list "extraSidecars" "extraInitContainers" "extraContainers" -}}
  {{- range $extra := index $.Values $value -}}
    {{- if has .name $names -}}
      {{- $problems = append $problems (printf "%s: another container is already named %s; choose another name" $value .name) -}}
    {{- end -}}
    {{- $names = append $names .name -}}
    {{- $isSidecar := or (eq $value "extraSidecars") (eq (.restartPolicy | default "") "Always") -}}
    {{- /* Helm ignores the kubeVersion of a subchart. */ -}}
    {{- if and $isSidecar (semverCompare "<1.30.0-0" $.Capabilities.KubeVersion.Version) -}}
      {{- $problems = append $problems (printf "%s: %s is a native sidecar, for which the chart needs Kubernetes 1.30 or newer, not %s" $value .name $.Capabilities.KubeVersion.Version) -}}
    {{- end -}}
    {{- if or $isSidecar (eq $value "extraContainers") -}}
      {{- range $port := include "ringward.port-keys" . | fromYamlArray -}}
        {{- with get $ports $port -}}
          {{- $problems = append $problems (printf "%s: port %s of %s is already used by the container %s; choose another" $value $port $extra.name .) -}}
        {{- end -}}
        {{- $_ := set $ports $port $extra.name -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- if and .Values.sidecar.enabled .Values.extraContainers -}}
  {{- $problems = append $problems "extraContainers: has no effect with sidecar.enabled; use extraSidecars, or add them to the application's pod" -}}
{{- end -}}
{{- toJson $problems -}}
{{- end }}

{{/* The numbers and names of the given container's ports, as a list. */}}
{{- define "ringward.port-keys" -}}
{{- range .ports }}
- {{ .containerPort | int }}/{{ .protocol | default "TCP" }}
{{- with .name }}
- {{ print "name " . | quote }}
{{- end }}
{{- end }}
{{- end }}
