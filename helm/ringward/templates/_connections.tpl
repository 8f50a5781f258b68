{{/* The size of a node's pool for each database server, as a JSON object with the value and unknown of ringward.setting. */}}
{{- define "ringward.pool-size" -}}
{{- $preset := (include "ringward.size" . | fromYaml).connections | toString -}}
{{- $pool := include "ringward.integer" (list . "database.max_connections" $preset) | fromJson -}}
{{- /* As in the node, 0 leaves it to the setting's older name, which the URI can set too, and then to a built-in size. */ -}}
{{- if not $pool.value -}}
  {{- $older := include "ringward.integer" (list . "database.max_open_connections" "0") | fromJson -}}
  {{- $given := include "ringward.setting" (list . "database.max_open_connections" "") | fromJson -}}
  {{- $inUri := empty $given.value | ternary "pool_max_conns in the URI" "" -}}
  {{- $pool = dict "value" ($older.value | default 20) "unknown" (or $pool.unknown $older.unknown $inUri) -}}
{{- end -}}
{{- toJson $pool -}}
{{- end }}

{{/* What Helm's notes say about connections. docs/guides/postgres.md lists those outside the pools. */}}
{{- define "ringward.connection-notes" -}}
{{- $pool := include "ringward.pool-size" . | fromJson -}}
{{- $jobs := eq .Values.migrations.by "job" | ternary 1 0 -}}
Connections to PostgreSQL, at most (README.md, "Database connections"):
{{ include "ringward.connection-rows" (dict "values" .Values "pool" $pool.value "extra" 6 "jobs" $jobs) }}
{{- $database := .Values.database }}
{{- $reader := include "ringward.setting" (list . "database.reader.uri" $database.reader.uri) | fromJson }}
{{- $hasReader := or $reader.value $database.reader.uriSecret.name (.Values.secretEnv).RINGWARD_DATABASE_READER_URI }}
{{- /* A node that has database.uri ignores the reader. */}}
{{- if and (or $hasReader $reader.unknown) (not (or $database.uri $database.uriSecret.name)) }}

And to the read replica{{ if not $hasReader }}, if {{ $reader.unknown }} names one{{ end }}:
{{ include "ringward.connection-rows" (dict "values" .Values "pool" $pool.value "extra" 4 "jobs" 0) }}
{{- end }}
{{- with $pool.unknown }}

NOTE: Helm cannot tell the pool's size, since {{ . }} may set it. These numbers assume {{ $pool.value }}; the metric ringward_pool_connections_limit has the real size.
{{- end }}
{{- end }}

{{/*
The lines for one server. Given: the values, and the connections in a pool, outside it (extra), and of jobs.

A rollout surges by one pod, but Kubernetes does not count terminating pods. If new pods start faster than old ones
drain, all of both are connected at once.
*/}}
{{- define "ringward.connection-rows" -}}
{{- $each := add .pool .extra }}
{{ printf "%6d" $each }}  from each {{ if .values.sidecar.enabled }}pod of the application{{ else }}node{{ end }}: a pool of {{ .pool }}, and {{ .extra }} outside it
{{- if .values.sidecar.enabled }}
        Multiply that by the most pods, and double it for a rollout.
{{- else }}
{{- $isScaled := not (empty .values.autoscaling.enabled) }}
{{- $nodes := $isScaled | ternary .values.autoscaling.maxReplicas .values.replicas | int }}
{{ mul $nodes $each | printf "%6d" }}  from {{ $nodes }} node(s){{ if $isScaled }}, the autoscaler's maximum{{ end }}
{{ mul 2 $nodes $each | add .jobs | printf "%6d" }}  in a rollout{{ if .jobs }} with its migration Job{{ end }}, if all old pods are still draining when the last new one starts
{{- end }}
{{- end }}
