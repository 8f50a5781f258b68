{{/* What Helm's notes say about checks during a failover of PostgreSQL. */}}
{{- define "ringward.failover-notes" -}}
{{- $bound := include "ringward.setting" (list . "service.max_outage_staleness" "0s") | fromJson -}}
{{- $unknown := contains "$(" $bound.value | ternary $bound.place $bound.unknown -}}
{{- $isAboveZero := regexMatch "[1-9]" $bound.value -}}
{{- if $unknown -}}
NOTE: Helm cannot tell whether checks go on during a failover of the database, since {{ $unknown }} may set service.max_outage_staleness (README.md, "Database failovers").
{{- else if $isAboveZero -}}
NOTE: a node that is cut off from the database answers from memory, and can miss revocations for {{ $bound.value }} (README.md, "Database failovers").
{{- else -}}
NOTE: checks fail during a failover of the database{{ if hasSuffix "extraEnv" $bound.place }}, because of {{ $bound.place }}{{ else }}. values/failover.yaml allows stale answers instead{{ end }} (README.md, "Database failovers").
{{- end }}
{{- $log := include "ringward.switch" (list . "decisions.enabled") | fromJson }}
{{- $durable := include "ringward.switch" (list . "decisions.durable") | fromJson }}
{{- $sink := include "ringward.setting" (list . "decisions.sink" "file") | fromJson }}
{{- if and $isAboveZero $log.isOn $durable.isOn (eq (lower $sink.value) "postgres") }}

WARNING: with a durable decision log in PostgreSQL, the checks that it records fail during a failover despite service.max_outage_staleness.
{{- end }}
{{- end }}
