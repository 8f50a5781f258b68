{{/* What a size sets. Memory is requested in full. Caches and index are shares of the limit, so they follow `resources`;
without a limit they would be shares of the machine, so they are then fixed. No size requests more than one core, since
a node can hardly use more, and the autoscaler goes by the share of the request. */}}
{{- define "ringward.sizes" -}}
small:
  resources:
    requests: {cpu: 250m, memory: 256Mi}
    limits: {memory: 256Mi}
  cache: {max_cost: 12%, number_of_counters: 25000}
  withoutLimit: {cache: 32MiB, schemas: 32MiB, index: 512MiB}
  connections: 10
medium:
  resources:
    requests: {cpu: "1", memory: 1Gi}
    limits: {memory: 1Gi}
  cache: {max_cost: 20%, number_of_counters: 200000}
  withoutLimit: {cache: 256MiB, schemas: 128MiB, index: 512MiB}
  connections: 20
large:
  resources:
    requests: {cpu: "1", memory: 4Gi}
    limits: {memory: 4Gi}
  cache: {max_cost: 20%, number_of_counters: 1200000}
  withoutLimit: {cache: 800MiB, schemas: 400MiB, index: 2GiB}
  connections: 40
{{- end }}

{{- define "ringward.size" -}}
{{- $size := index (include "ringward.sizes" . | fromYaml) .Values.size -}}
{{- if and .Values.resources (not (dig "limits" "memory" "" .Values.resources)) -}}
{{- $_ := set $size.cache "max_cost" $size.withoutLimit.cache -}}
{{- $_ := set $size "fixed" $size.withoutLimit -}}
{{- end -}}
{{ toYaml $size }}
{{- end }}
