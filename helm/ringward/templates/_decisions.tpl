{{/*
Where a node writes the file of its decision log, as a JSON object; empty if it certainly writes none.

A relative decisions.path, such as the default, starts in the working folder. That of the image is read-only in a pod,
so the node gets another. Setting the path instead would make a node warn if envFrom turns out to leave the log off.

  isEnabled      whether the chart's values turn the file on; if not, only a variable from elsewhere may
  isCertain      whether nothing from elsewhere can change that, or the path
  path           the absolute path of the file
  place          the value that decides the path
  workingFolder  the node's working folder; empty for that of the image
  folder         where the chart mounts a volume for the file; empty if it needs none
*/}}
{{- define "ringward.decision-file" -}}
{{- $enabled := include "ringward.switch" (list . "decisions.enabled") | fromJson -}}
{{- $sink := include "ringward.setting" (list . "decisions.sink" "file") | fromJson -}}
{{- $path := include "ringward.setting" (list . "decisions.path" "decisions.jsonl") | fromJson -}}
{{- $isFile := eq (lower $sink.value) "file" -}}
{{- $file := dict -}}
{{- if and (or $enabled.isOn $enabled.unknown) (or $isFile $sink.unknown) -}}
  {{- $isAbsolute := and (not $path.unknown) (regexMatch "^[/~]" $path.value) -}}
  {{- $workingFolder := $isAbsolute | ternary "" "/decisions" -}}
  {{- /* Relative paths may lead to what the user has mounted in the image's working folder, so that folder stays. */ -}}
  {{- range .Values.extraVolumeMounts -}}
    {{- if hasPrefix "/etc/ringward/" (clean .mountPath) -}}
      {{- $workingFolder = "" -}}
    {{- end -}}
  {{- end -}}
  {{- $absolute := include "ringward.absolute-path" (list $workingFolder $path.value) -}}
  {{- $folder := "" -}}
  {{- if and (hasPrefix "/data/" $absolute) (ne .Values.database.engine "sqlite") -}}
    {{- /* The image declares /data as a volume, which only some container runtimes provide. */ -}}
    {{- $folder = "/data" -}}
    {{- $workingFolder = "" -}}
  {{- else if or $workingFolder (hasPrefix "/decisions/" $absolute) -}}
    {{- $folder = "/decisions" -}}
  {{- end -}}
  {{- /* A volume of the user's takes the place of the chart's. */ -}}
  {{- $provided := .Values.injectedFolders | default list -}}
  {{- range .Values.extraVolumeMounts -}}
    {{- $provided = append $provided .mountPath -}}
  {{- end -}}
  {{- range $provided -}}
    {{- if hasPrefix (print (clean .) "/") (print ($workingFolder | default $absolute) "/") -}}
      {{- $folder = "" -}}
    {{- end -}}
  {{- end -}}
  {{- $file = dict "path" $absolute "place" $path.place "workingFolder" $workingFolder "folder" $folder -}}
  {{- $_ := set $file "isEnabled" (and $enabled.isOn $isFile) -}}
  {{- $_ := set $file "isCertain" (not (or $enabled.unknown $sink.unknown $path.unknown)) -}}
{{- end -}}
{{- toJson $file -}}
{{- end }}

{{/* What Helm's notes say about that file, as a JSON list. */}}
{{- define "ringward.decision-notes" -}}
{{- $notes := list -}}
{{- $file := include "ringward.decision-file" . | fromJson -}}
{{- if $file.isEnabled -}}
  {{- $mount := include "ringward.mount-of" (list . $file.path) | fromJson -}}
  {{- $condition := $file.isCertain | ternary "" "unless a variable from a Secret or ConfigMap overrides it, " -}}
  {{- if and $mount.isWritable (has $mount.kind (list "emptyDir" "ephemeral")) -}}
    {{- $durable := include "ringward.switch" (list . "decisions.durable") | fromJson -}}
    {{- $loss := $durable.isOn | ternary "WARNING: %seach node writes its decision log to %s, which is lost with its pod despite decisions.durable" "NOTE: %seach node writes its decision log to %s, which is lost with its pod" -}}
    {{- $notes = append $notes (print (printf $loss $condition $file.path) ", as in an upgrade (README.md, \"Decision log\").") -}}
  {{- end -}}
  {{- if eq ($mount.name | default "") "ringward-tmp" -}}
    {{- $notes = append $notes (printf "WARNING: %sthe decision log is in /tmp. Kubernetes evicts a pod that has more than 64Mi there. Remove %s." $condition $file.place) -}}
  {{- end -}}
{{- end -}}
{{- toJson $notes -}}
{{- end }}
