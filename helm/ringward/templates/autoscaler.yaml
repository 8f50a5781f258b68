{{- if and .Values.autoscaling.enabled (not .Values.sidecar.enabled) }}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ include "ringward.name" . }}
  {{- include "ringward.namespaced" . | nindent 2 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: {{ include "ringward.name" . }}}
  minReplicas: {{ .Values.autoscaling.minReplicas }}
  maxReplicas: {{ .Values.autoscaling.maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        {{- $resources := .Values.resources | default (include "ringward.size" . | fromYaml).resources }}
        {{- $cpu := dig "requests" "cpu" (dig "limits" "cpu" 0 $resources) $resources | toString }}
        {{- $cores := hasSuffix "m" $cpu | ternary (divf (trimSuffix "m" $cpu) 1000) (float64 $cpu) }}
        {{- /* A node can't reach a higher target, and a share of no request is unknown: neither would ever add a node. */}}
        {{- if or (not $cores) (gt (mulf $cores .Values.autoscaling.cpuPercent) 100.0) }}
        target: {type: AverageValue, averageValue: 800m}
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
  behavior:
    scaleUp:
      stabilizationWindowSeconds: 0
      policies: [{type: Pods, value: 2, periodSeconds: 60}]
    scaleDown:
      stabilizationWindowSeconds: {{ .Values.autoscaling.scaleDownSeconds }}
      policies: [{type: Pods, value: 1, periodSeconds: {{ max 1 (min .Values.autoscaling.scaleDownSeconds 1800) }}}]
{{- end }}
