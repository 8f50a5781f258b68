{{/* What a size sets. Memory is requested in full. The cache is a share of the limit, so that it follows `resources`;
without a limit that would be a share of the machine, so it is then fixed. No size requests more than one core, since
a node can hardly use more, and the autoscaler goes by the share of the request. */}}
{{- define "ringward.sizes" -}}
small:
  resources:
    requests: {cpu: 250m, memory: 256Mi}
    limits: {memory: 256Mi}
  cache: {max_cost: 12%, number_of_counters: 25000}
  cacheWithoutLimit: 32MiB
  connections: 10
medium:
  resources:
    requests: {cpu: "1", memory: 1Gi}
    limits: {memory: 1Gi}
  cache: {max_cost: 25%, number_of_counters: 200000}
  cacheWithoutLimit: 256MiB
  connections: 20
large:
  resources:
    requests: {cpu: "1", memory: 4Gi}
    limits: {memory: 4Gi}
  cache: {max_cost: 37%, number_of_counters: 1200000}
  cacheWithoutLimit: 1536MiB
  connections: 40
{{- end }}

{{- define "ringward.size" -}}
{{- $size := index (include "ringward.sizes" . | fromYaml) .Values.size -}}
{{- if and .Values.resources (not (dig "limits" "memory" "" .Values.resources)) -}}
{{- $_ := set $size.cache "max_cost" $size.cacheWithoutLimit -}}
{{- end -}}
{{ toYaml $size }}
{{- end }}
