{{/*
The Deployment's spec.replicas; empty leaves the field out.

With autoscaling the field belongs to the autoscaler, but Kubernetes resets it to 1 when Helm stops setting it. So Helm
repeats the live number until it can let go safely: that is when it applies on the server and the autoscaler has taken
the field over. Once left out it stays out, so that a rollback does not remove it either.
*/}}
{{- define "ringward.replicas" -}}
{{- $scaling := .Values.autoscaling -}}
{{- if not $scaling.enabled -}}
  {{- .Values.replicas | int -}}
{{- else -}}
  {{- $name := include "ringward.name" . -}}
  {{- $live := lookup "apps/v1" "Deployment" .Release.Namespace $name -}}
  {{- if $live -}}
    {{- $isApplied := false -}}
    {{- $isOwned := false -}}
    {{- range $live.metadata.managedFields -}}
      {{- if and (eq .operation "Apply") (contains "helm" .manager) -}}
        {{- $isApplied = true -}}
        {{- $isOwned = or $isOwned (hasKey (dig "fieldsV1" "f:spec" dict .) "f:replicas") -}}
      {{- end -}}
    {{- end -}}
    {{- $wasSet := or (dig "metadata" "annotations" "ringward/sets-replicas" "" $live) (not (lookup "autoscaling/v2" "HorizontalPodAutoscaler" .Release.Namespace $name)) -}}
    {{- if $isApplied | ternary $isOwned (not (not $wasSet)) -}}
      {{- $live.spec.replicas | int | default $scaling.minReplicas | int -}}
    {{- end -}}
  {{- else if lookup "apps/v1" "Deployment" .Release.Namespace "" -}}
    {{- /* A first install. Without a cluster to ask (helm template) a fixed number would fight the autoscaler. */ -}}
    {{- max .Values.replicas $scaling.minReplicas | min $scaling.maxReplicas -}}
  {{- end -}}
{{- end -}}
{{- end }}
