{{/*
Pods of one revision are spread by themselves: while one replaces another, counting both would crowd the new ones where
the old ones are not.
*/}}
{{- define "ringward.spread" -}}
topologySpreadConstraints:
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    whenUnsatisfiable: {{ .Values.spread.zones }}
    {{- with .Values.spread.minZones }}
    minDomains: {{ sub . 1 | max 1 }} # a lost zone does not count, and with fewer than these each takes one pod only
    {{- end }}
    nodeTaintsPolicy: Honor
    labelSelector:
      matchLabels: {{- include "ringward.node-labels" . | nindent 8 }}
    matchLabelKeys: [pod-template-hash]
{{- end }}

{{/* The user's affinity, with the term of spread.hosts added. Given: the root context, and the revision's labels. */}}
{{- define "ringward.affinity" -}}
{{- $root := first . -}}
{{- $affinity := $root.Values.affinity | default dict | deepCopy -}}
{{- if ne $root.Values.spread.hosts "ignored" -}}
  {{- $labels := merge (include "ringward.node-labels" $root | fromYaml) (last .) -}}
  {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $labels) "matchLabelKeys" (list "pod-template-hash") -}}
  {{- if eq $root.Values.spread.hosts "preferred" -}}
    {{- $term = dict "weight" 100 "podAffinityTerm" $term -}}
  {{- end -}}
  {{- $field := print $root.Values.spread.hosts "DuringSchedulingIgnoredDuringExecution" -}}
  {{- $anti := $affinity.podAntiAffinity | default dict -}}
  {{- $_ := set $affinity "podAntiAffinity" (set $anti $field (append (get $anti $field | default list) $term)) -}}
{{- end -}}
{{- with $affinity -}}
{{- toYaml . -}}
{{- end -}}
{{- end }}

{{/*
Not empty if pods need a label of ours that names their revision. Kubernetes 1.30 drops matchLabelKeys from an affinity
term, so a new pod would wait for a machine without an old one.
*/}}
{{- define "ringward.needs-revision-label" -}}
{{- if and (eq .Values.spread.hosts "required") (semverCompare "<1.31.0-0" .Capabilities.KubeVersion.Version) -}}
true
{{- end -}}
{{- end }}
