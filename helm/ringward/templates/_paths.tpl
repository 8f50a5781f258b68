{{/* Checks the files that settings name against what the node's container has mounted. */}}

{{/* A path as a node resolves it. Given: the working folder, empty for that of the image, and the path. */}}
{{- define "ringward.absolute-path" -}}
{{- $path := regexReplaceAll "^~(/|$)" (last .) "/data/" -}}
{{- isAbs $path | ternary $path (print (first . | default "/etc/ringward") "/" $path) | clean -}}
{{- end }}

{{/*
The innermost mount that holds a path, as a JSON VolumeMount; empty if there is none. Given: the root context, and an
absolute path. It has these further fields:

  kind        the field of its Volume that names the source, such as emptyDir; injected for one of injectedFolders
  isWritable  whether the node can write there, as far as the chart can tell
*/}}
{{- define "ringward.mount-of" -}}
{{- $root := first . -}}
{{- $path := last . -}}
{{- $mounts := (include "ringward.container" $root | fromYaml).volumeMounts -}}
{{- range $root.Values.injectedFolders -}}
  {{- $mounts = append $mounts (dict "name" "" "mountPath" . "kind" "injected") -}}
{{- end -}}
{{- $found := dict -}}
{{- $longest := 0 -}}
{{- range $mounts -}}
  {{- $prefix := print (clean .mountPath | trimSuffix "/") "/" -}}
  {{- if and (hasPrefix $prefix (print $path "/")) (ge (len $prefix) $longest) -}}
    {{- $found = . -}}
    {{- $longest = len $prefix -}}
  {{- end -}}
{{- end -}}
{{- with $found -}}
  {{- $isReadOnly := .readOnly -}}
  {{- range include "ringward.volumes" $root | fromYamlArray -}}
    {{- if eq (toString .name) (toString $found.name) -}}
      {{- range $kind, $source := omit . "name" -}}
        {{- $_ := set $found "kind" $kind -}}
        {{- $isReadOnly = or $isReadOnly ($source).readOnly (has $kind (list "configMap" "downwardAPI" "image" "projected" "secret")) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
  {{- $_ := set . "isWritable" (not $isReadOnly) -}}
{{- end -}}
{{- toJson $found -}}
{{- end }}

{{/*
The files that a node will miss, as a JSON object with the lists `problems` and `warnings`.

A problem is a file without which the node cannot start, or a decision log that the defaults would lose. A file outside
all mounts only gets a warning: it may be in the user's own image or come from a webhook.
*/}}
{{- define "ringward.file-findings" -}}
{{- $problems := list -}}
{{- $warnings := list -}}
{{- $decisions := include "ringward.decision-file" . | fromJson -}}
{{- $written := list -}}
{{- $durable := include "ringward.switch" (list . "decisions.durable") | fromJson -}}
{{- if not $decisions.isEnabled -}}
{{- else if regexMatch "^/(dev|proc)/" $decisions.path -}}
  {{- if and $decisions.isCertain $durable.isOn (not $durable.unknown) (hasPrefix "/dev/" $decisions.path) -}}
    {{- $problems = append $problems (printf "%s: decisions.durable needs a regular file, not %q; give another path, or use the sink postgres" $decisions.place $decisions.path) -}}
  {{- end -}}
{{- else -}}
  {{- $written = append $written (set $decisions "instead" "/decisions/decisions.jsonl") -}}
  {{- $sink := include "ringward.setting" (list . "decisions.sink" "") | fromJson -}}
  {{- $given := include "ringward.setting" (list . "decisions.path" "") | fromJson -}}
  {{- if and $decisions.isCertain (eq $decisions.path "/decisions/decisions.jsonl") $decisions.folder (not $sink.value) (not $given.value) -}}
    {{- $instead := eq .Values.database.engine "sqlite" | ternary "config.decisions.path to /data/decisions.jsonl" "config.decisions.sink to postgres" -}}
    {{- $problems = append $problems (printf "config.decisions: the decision log would be lost with its pod, as in an upgrade; set %s, or accept the loss with config.decisions.sink: file" $instead) -}}
  {{- end -}}
{{- end -}}
{{- if eq .Values.database.engine "sqlite" -}}
  {{- $uri := include "ringward.setting" (list . "database.uri" "/data/ringward.db") | fromJson -}}
  {{- $path := include "ringward.absolute-path" (list $decisions.workingFolder (trimPrefix "sqlite://" $uri.value)) -}}
  {{- if not (contains "://" (trimPrefix "sqlite://" $uri.value)) -}}
    {{- $written = append $written (dict "path" $path "place" $uri.place "isCertain" (not $uri.unknown) "instead" "/data/ringward.db") -}}
  {{- end -}}
{{- end -}}
{{- range $written -}}
  {{- $mount := include "ringward.mount-of" (list $ .path) | fromJson -}}
  {{- $isFolder := and (eq .path ($mount.mountPath | default "")) (has $mount.name (list "data" "ringward-decision-folder" "ringward-tmp")) -}}
  {{- $finding := printf "%s: a node cannot write %q, which is not a file in a writable volume; use %s, or mount a volume there with extraVolumes and extraVolumeMounts" .place .path .instead -}}
  {{- if and $mount.isWritable (not $isFolder) -}}
  {{- else if not $mount -}}
    {{- $warnings = append $warnings (print $finding ". If a webhook mounts one, list its folder in injectedFolders") -}}
  {{- else if .isCertain -}}
    {{- $problems = append $problems $finding -}}
  {{- else -}}
    {{- $warnings = append $warnings $finding -}}
  {{- end -}}
{{- end -}}
{{- range include "ringward.read-files" . | fromJsonArray -}}
  {{- $path := include "ringward.absolute-path" (list $decisions.workingFolder .path) -}}
  {{- $mount := include "ringward.mount-of" (list $ $path) | fromJson -}}
  {{- /* These volumes hold only what the chart or the node puts there. */ -}}
  {{- $isAbsent := has $mount.name (list "config-with-zone" "ringward-config" "ringward-decision-folder") -}}
  {{- $finding := printf "%s: no volume has %q; mount it with extraVolumes and extraVolumeMounts, and give its absolute path" .place $path -}}
  {{- if and $isAbsent .isRequired -}}
    {{- $problems = append $problems $finding -}}
  {{- else if $isAbsent -}}
    {{- $warnings = append $warnings $finding -}}
  {{- else if and (not $mount) (not (hasPrefix "/etc/ssl/" $path)) -}}
    {{- $warnings = append $warnings (print $finding ". If your image or a webhook provides it, list its folder in injectedFolders") -}}
  {{- end -}}
{{- end -}}
{{- dict "problems" $problems "warnings" $warnings | toJson -}}
{{- end }}

{{/* The files that addresses and variables make a node read, as a JSON list of {place, path, isRequired}. */}}
{{- define "ringward.read-files" -}}
{{- $files := list -}}
{{- $database := .Values.database -}}
{{- $addresses := dict "database.uri" $database.uri "database.writer.uri" $database.writer.uri "database.reader.uri" $database.reader.uri -}}
{{- $_ := set $addresses "cluster.membership.address" .Values.cluster.membership.address -}}
{{- range .Values.extraEnv -}}
  {{- $place := print .name " in extraEnv" -}}
  {{- if not .value -}}
  {{- else if regexMatch "^(RINGWARD|PERMIFY)_(DATABASE_(READER_|WRITER_)?URI|DISTRIBUTED_ADDRESS|RATE_LIMIT_REDIS)$" .name -}}
    {{- $_ := set $addresses $place .value -}}
  {{- else if regexMatch (include "ringward.file-variables" $) .name -}}
    {{- $files = append $files (dict "place" $place "path" .value "isRequired" false) -}}
  {{- end -}}
{{- end -}}
{{- range $place, $address := $addresses -}}
  {{- /* A host that is a path is the folder of a Unix socket. */ -}}
  {{- range regexFindAll "(^|[?& ])((ca|passfile|sslcert|sslcrl|sslkey|sslrootcert)=|host=(/|%2[Ff]))[^& ]+" $address -1 -}}
    {{- $option := regexFind "[a-z]+" . -}}
    {{- $path := regexReplaceAll "%2[Ff]" (splitn "=" 2 .)._1 "/" | trimAll "'" -}}
    {{- if ne $path "system" -}}
      {{- /* The driver does without a missing passfile. A path with other escapes is not what it seems here. */ -}}
      {{- $isRequired := and (ne $option "passfile") (not (contains "%" $path)) -}}
      {{- $files = append $files (dict "place" (printf "%s, option %s" $place $option) "path" $path "isRequired" $isRequired) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- $known := list -}}
{{- range $files -}}
  {{- if not (hasPrefix "$(" .path) -}}
    {{- $known = append $known . -}}
  {{- end -}}
{{- end -}}
{{- toJson $known -}}
{{- end }}

{{/* Matches the names of the variables that name a file to read: of settings, the driver, OpenSSL and the exporters. */}}
{{- define "ringward.file-variables" -}}
^((RINGWARD|PERMIFY)_(\w+_FILE|\w+_TLS_(CERT|KEY|CLIENT_CA)(_PATH)?)|PG(PASSFILE|SERVICEFILE|SSL(CERT|CRL|KEY|ROOTCERT))|SSL_CERT_(DIR|FILE)|OTEL_\w+_(CERTIFICATE|CLIENT_KEY)|GOOGLE_APPLICATION_CREDENTIALS)$
{{- end }}
