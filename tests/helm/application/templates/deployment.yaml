apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
spec:
  selector:
    matchLabels: {app: {{ .Release.Name }}}
  template:
    metadata:
      labels:
        app: {{ .Release.Name }}
        {{- include "ringward.sidecar.labels" .Subcharts.ringward | nindent 8 }}
      annotations:
        {{- include "ringward.sidecar.annotations" .Subcharts.ringward | nindent 8 }}
    spec:
      terminationGracePeriodSeconds: {{ add 30 (include "ringward.sidecar.grace-seconds" .Subcharts.ringward) }}
      securityContext:
        fsGroup: 10001   # with certificates or a password file from Secrets, which the node's user must read
        runAsNonRoot: true   # Pod Security "restricted" requires this line and the next
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        {{- include "ringward.sidecar.container" .Subcharts.ringward | nindent 8 }}
      containers:
        - name: application
          image: example/application:1
          ports: [{name: http, containerPort: 8080}, {name: grpc, containerPort: 8081}]
          env:
            - {name: AUTHORIZATION, value: "localhost:3478"}
          securityContext:
            {{- include "ringward.container-security" .Subcharts.ringward | nindent 12 }}
      volumes:
        {{- include "ringward.sidecar.volumes" .Subcharts.ringward | nindent 8 }}
