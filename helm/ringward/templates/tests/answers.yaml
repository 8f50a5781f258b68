{{- if not .Values.sidecar.enabled }}
{{- $scheme := .Values.tls.public.enabled | ternary "https" "http" -}}
{{- $place := printf "%s.%s.svc" (include "ringward.name" .) .Release.Namespace -}}
{{- $mayWrite := and .Values.test.tenant (or (not (include "ringward.needs-token" .)) (and (eq .Values.authn.method "preshared") .Values.authn.presharedSecret.name)) -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "ringward.name" . }}-test
  {{- include "ringward.namespaced" . | nindent 2 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-weight: "-1"
data:
  ask.py: |
    {{- .Files.Get "files/ask.py" | trim | nindent 4 }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "ringward.name" . }}-test
  {{- include "ringward.namespaced-with" (list . .Values.test.podLabels (dict "app.kubernetes.io/component" "test")) | nindent 2 }}
  {{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
  annotations: {{- include "ringward.merged" (list $hook .Values.test.podAnnotations) | nindent 4 }}
spec:
  {{- include "ringward.pod-basics" . | nindent 2 }}
  {{- with (.Values.affinity).nodeAffinity }}
  affinity: {{- dict "nodeAffinity" . | toYaml | nindent 4 }}
  {{- end }}
  restartPolicy: Never
  containers:
    - name: ask
      image: {{ include "ringward.image" . | toYaml }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      command: [python, /test/ask.py, "{{ $scheme }}://{{ $place }}:{{ .Values.ports.http }}"]
      {{- if or $mayWrite .Values.tls.public.enabled }}
      env:
        {{- if $mayWrite }}
        - {name: TENANT, value: {{ .Values.test.tenant | quote }}}
        {{- if eq .Values.authn.method "preshared" }}
        {{- include "ringward.secret" (list "TOKENS" .Values.authn.presharedSecret) | trim | nindent 8 }}
        {{- end }}
        {{- end }}
        {{- if .Values.tls.public.enabled }}
        - {name: TLS, value: /tls}
        {{- end }}
      {{- end }}
      {{- include "ringward.small-container" . | nindent 6 }}
      volumeMounts:
        - {name: test, mountPath: /test, readOnly: true}
        - {name: tmp, mountPath: /tmp}
        {{- if .Values.tls.public.enabled }}
        - {name: tls, mountPath: /tls, readOnly: true}
        {{- end }}
  volumes:
    - name: test
      configMap: {name: {{ include "ringward.name" . }}-test}
    - name: tmp
      emptyDir: {sizeLimit: 16Mi}
    {{- if .Values.tls.public.enabled }}
    - name: tls
      secret: {secretName: {{ include "ringward.public-tls-secret" . | toYaml }}, defaultMode: 0440}
    {{- end }}
{{- end }}
