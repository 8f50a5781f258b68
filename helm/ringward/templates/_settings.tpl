{{/*
What a node will read for a setting, as a JSON object. Given: the root context, the setting's key, and its default as
text. The key in capitals must be the name of its variable. As in the node, RINGWARD_ takes precedence over PERMIFY_,
that over the file, and an empty variable counts as not set.

  value    the text that the chart's values give it
  place    the value that decides it, for messages
  unknown  what may override it from outside the chart's values; empty if nothing can
*/}}
{{- define "ringward.setting" -}}
{{- $values := (index . 0).Values -}}
{{- $key := index . 1 -}}
{{- $found := dict "value" (index . 2) "place" (print "config." $key) "unknown" "" -}}
{{- $config := include "ringward.flat-values" (list "" $values.config) | fromYaml -}}
{{- if hasKey $config $key -}}
  {{- $_ := set $found "value" (get $config $key | toString | trim) -}}
{{- end -}}
{{- range $prefix := list "PERMIFY_" "RINGWARD_" -}}
  {{- $name := print $prefix ($key | replace "." "_" | upper) -}}
  {{- $given := dict -}}
  {{- range $values.extraEnv -}}
    {{- if eq .name $name -}}
      {{- $given = . -}}
    {{- end -}}
  {{- end -}}
  {{- $text := $given.value | default "" | trim -}}
  {{- if or $given.valueFrom (hasPrefix "$(" $text) -}}
    {{- $_ := set $found "unknown" (print $name " in extraEnv") -}}
  {{- else if $text -}}
    {{- $found = dict "value" $text "place" (print $name " in extraEnv") "unknown" "" -}}
  {{- else if not $given -}}
    {{- /* Even an empty entry of extraEnv hides the variable of envFrom. */ -}}
    {{- range $values.envFrom -}}
      {{- if hasPrefix (.prefix | default "") $name -}}
        {{- $_ := set $found "unknown" "envFrom" -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- toJson $found -}}
{{- end }}

{{/* Like ringward.setting for a switch that is off by default, with the further field isOn. Given: the root context and the key. */}}
{{- define "ringward.switch" -}}
{{- $found := include "ringward.setting" (append . "false") | fromJson -}}
{{- if contains "$(" $found.value -}}
  {{- $_ := set $found "unknown" $found.place -}}
{{- end -}}
{{- set $found "isOn" (has $found.value (list "1" "t" "T" "true" "TRUE" "True")) | toJson -}}
{{- end }}

{{/* Like ringward.setting, with a whole number as the value. Any other text, such as 1$(NAME), is unknown and gives the default. */}}
{{- define "ringward.integer" -}}
{{- $found := include "ringward.setting" . | fromJson -}}
{{- if not (regexMatch "^[+]?[0-9]+(_[0-9]+)*$" $found.value) -}}
  {{- $found = dict "value" (last .) "place" $found.place "unknown" $found.place -}}
{{- end -}}
{{- set $found "value" ($found.value | replace "_" "" | atoi) | toJson -}}
{{- end }}
