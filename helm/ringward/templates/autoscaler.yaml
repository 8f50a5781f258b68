{{- if and .Values.autoscaling.enabled (not .Values.sidecar.enabled) }}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ include "ringward.name" . | toYaml }}
  {{- include "ringward.namespaced" . | nindent 2 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: {{ include "ringward.name" . | toYaml }}}
  minReplicas: {{ .Values.autoscaling.minReplicas }}
  maxReplicas: {{ .Values.autoscaling.maxReplicas }}
  metrics:
    {{- if or .Values.extraSidecars .Values.extraInitContainers .Values.extraContainers }}
    {{- /* In the pod's total, an idle container would hide a busy node, and one without a request would stop scaling. */}}
    - type: ContainerResource
      containerResource:
        container: ringward
    {{- else }}
    - type: Resource
      resource:
    {{- end }}
        name: cpu
        {{- $resources := .Values.resources | default (include "ringward.size" . | fromYaml).resources }}
        {{- $limit := dig "limits" "cpu" 0 $resources }}
        {{- $request := include "ringward.millicores" (dig "requests" "cpu" $limit $resources) | int }}
        {{- $capacity := include "ringward.millicores" $limit | int | default 1000 | min 1000 }}
        {{- /* The autoscaler acts at 1.1 times the target, which a node must reach. A share of no request is unknown. */}}
        {{- if or (not $request) (ge (mul $request .Values.autoscaling.cpuPercent) (mul $capacity 90)) }}
        target: {type: AverageValue, averageValue: {{ div (mul $capacity 60) 100 }}m}
        {{- else }}
        target: {type: Utilization, averageUtilization: {{ .Values.autoscaling.cpuPercent }}}
        {{- end }}
    {{- if .Values.autoscaling.callsInProgress }}
    - type: Pods
      pods:
        metric:
          name: ringward_concurrency_in_use
          selector: {matchLabels: {kind: calls}}
        target: {type: AverageValue, averageValue: {{ .Values.autoscaling.callsInProgress | quote }}}
    {{- end }}
    {{- with .Values.autoscaling.queueWaitMilliseconds }}
    - type: Pods
      pods:
        metric: {name: ringward_queue_wait_seconds_mean}
        target: {type: AverageValue, averageValue: {{ . }}m}
    {{- end }}
  behavior:
    scaleUp:
      stabilizationWindowSeconds: 0
      policies: [{type: Pods, value: 2, periodSeconds: 60}, {type: Percent, value: 100, periodSeconds: 60}]
    scaleDown:
      stabilizationWindowSeconds: {{ .Values.autoscaling.scaleDownSeconds }}
      policies: [{type: Pods, value: 1, periodSeconds: {{ max 1 (min .Values.autoscaling.scaleDownSeconds 1800) }}}]
{{- end }}

{{- define "ringward.millicores" -}}
{{- $cpu := toString . -}}
{{- hasSuffix "m" $cpu | ternary (float64 (trimSuffix "m" $cpu)) (mulf $cpu 1000) | int -}}
{{- end }}
