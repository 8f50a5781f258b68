{{- $name := include "ringward.name" . -}}
{{- if .Values.tls.public.issuer.name }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-public
  {{- include "ringward.namespaced" . | nindent 2 }}
spec:
  secretName: {{ include "ringward.public-tls-secret" . | toYaml }}
  issuerRef: {group: cert-manager.io, kind: {{ .Values.tls.public.issuer.kind }}, name: {{ .Values.tls.public.issuer.name | toYaml }}}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  usages: [digital signature, server auth]
  dnsNames:
    {{- range $service := list $name (printf "%s-clients" $name) }}
    - {{ $service | toYaml }}
    - {{ printf "%s.%s" $service $.Release.Namespace | toYaml }}
    - {{ $service }}.{{ $.Release.Namespace }}.svc
    - {{ $service }}.{{ $.Release.Namespace }}.svc.cluster.local
    {{- end }}
    {{- with .Values.tls.public.dnsNames }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
{{- if .Values.tls.peers.certManager }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-peers-root
  {{- include "ringward.namespaced" . | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-peers-ca
  {{- include "ringward.namespaced" . | nindent 2 }}
spec:
  isCA: true
  commonName: {{ $name }}-peers-ca
  secretName: {{ $name }}-peers-ca
  issuerRef: {group: cert-manager.io, kind: Issuer, name: {{ $name }}-peers-root}
  privateKey: {algorithm: ECDSA, size: 256}
  duration: 87600h
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-peers
  {{- include "ringward.namespaced" . | nindent 2 }}
spec:
  ca: {secretName: {{ $name }}-peers-ca}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-peers
  {{- include "ringward.namespaced" . | nindent 2 }}
spec:
  secretName: {{ include "ringward.peers-tls-secret" . | toYaml }}
  issuerRef: {group: cert-manager.io, kind: Issuer, name: {{ $name }}-peers}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  usages: [digital signature, server auth, client auth]
  dnsNames: [{{ include "ringward.peers-tls-name" . }}]
{{- end }}
