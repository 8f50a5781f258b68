{{/* The values, containers and checks of the sync workers. sync.yaml has their objects. */}}

{{/* The section `sync` as JSON, with the defaults that helm upgrade --reuse-values leaves out. */}}
{{- define "ringward.sync-values" -}}
{{- $sync := deepCopy .Values.sync -}}
{{- range $key, $default := .Files.Get "files/defaults.json" | fromJson -}}
  {{- if hasPrefix "sync." $key -}}
    {{- $path := splitList "." $key | rest -}}
    {{- $section := $sync -}}
    {{- range initial $path -}}
      {{- $_ := set $section . (get $section . | default dict) -}}
      {{- $section = get $section . -}}
    {{- end -}}
    {{- if not (hasKey $section (last $path)) -}}
      {{- $_ := set $section (last $path) $default -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- toJson $sync -}}
{{- end }}

{{/* The variables that the chart gives a worker. */}}
{{- define "ringward.sync-environment" -}}
{{- $sync := include "ringward.sync-values" . | fromJson -}}
- {name: RINGWARD_ADDRESS, value: "{{ include "ringward.name" . }}.{{ .Release.Namespace }}.svc:{{ .Values.ports.grpc }}"}
{{ with $sync.tenant -}}
- {name: RINGWARD_TENANT, value: {{ quote . }}}
{{ end -}}
{{- include "ringward.secret" (list "RINGWARD_SYNC_DATABASE" $sync.uriSecret) -}}
{{- if include "ringward.needs-token" . -}}
{{- include "ringward.secret" (list "RINGWARD_TOKEN" $sync.keySecret) -}}
{{- end -}}
{{- if .Values.tls.public.enabled -}}
- {name: RINGWARD_TLS, value: "true"}
{{ if not $sync.tls.systemCAs -}}
- {name: RINGWARD_TLS_CA, value: /tls/nodes/ca.crt}
{{ end -}}
{{- with $sync.tls.hostname -}}
- {name: RINGWARD_TLS_NAME, value: {{ quote . }}}
{{ end -}}
{{- if $sync.tls.secretName -}}
- {name: RINGWARD_TLS_CERT, value: /tls/client/tls.crt}
- {name: RINGWARD_TLS_KEY, value: /tls/client/tls.key}
{{ end -}}
{{- end -}}
{{- end }}

{{/* What the worker and the init container have in common. It ends with volumeMounts, so that the worker can add its own. */}}
{{- define "ringward.sync-container" -}}
{{- $sync := include "ringward.sync-values" . | fromJson -}}
image: {{ include "ringward.image" . | toYaml }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- with $sync.resources }}
resources: {{- toYaml . | nindent 2 }}
{{- else }}
resources:
  requests: {cpu: 100m, memory: 128Mi}
  limits: {memory: 512Mi}
{{- end }}
securityContext: {{- include "ringward.container-security" . | nindent 2 }}
volumeMounts:
  - {name: ringward-tables, mountPath: /sync, readOnly: true}
  - {name: ringward-tmp, mountPath: /tmp}
  {{- with $sync.extraVolumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{/* The spec of the workers' pods. */}}
{{- define "ringward.sync-pod" -}}
{{- $sync := include "ringward.sync-values" . | fromJson -}}
{{- /* A root context in which the templates for extra containers and variables find the workers' values. */ -}}
{{- $extras := dict "Values" $sync -}}
{{- $hasCA := and .Values.tls.public.enabled (not $sync.tls.systemCAs) -}}
{{- $hasCertificate := and .Values.tls.public.enabled $sync.tls.secretName -}}
{{ include "ringward.pod-basics" . }}
{{- with (.Values.affinity).nodeAffinity }}
affinity: {{- dict "nodeAffinity" . | toYaml | nindent 2 }}
{{- end }}
topologySpreadConstraints:
  {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
  - topologyKey: {{ . }}
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{- include "ringward.sync-labels" $ | nindent 8 }}
    matchLabelKeys: [pod-template-hash]
  {{- end }}
{{- if or $sync.extraSidecars $sync.install.enabled }}
initContainers:
  {{- with include "ringward.extra-init-containers" $extras }}
  {{- . | trim | nindent 2 }}
  {{- end }}
  {{- if $sync.install.enabled }}
  {{- $owner := empty $sync.install.uriSecret.name | ternary $sync.uriSecret $sync.install.uriSecret }}
  - name: install
    args: [sync, install, --tables, /sync/sync.yaml]
    {{- include "ringward.variables" (list $extras (include "ringward.secret" (list "RINGWARD_SYNC_DATABASE" $owner))) | nindent 4 }}
    {{- include "ringward.sync-container" . | nindent 4 }}
  {{- end }}
{{- end }}
containers:
  - name: sync
    args:
      - sync
      - run
      - --tables=/sync/sync.yaml
      - --compare-every={{ $sync.compareEvery }}
      - {{ eq .Values.cluster.ipFamily "IPv6" | ternary "::" "0.0.0.0" | print "--metrics-host=" | quote }}
      - --metrics-port={{ .Values.ports.operations }}
      {{- if $sync.shard }}
      - --shard
      {{- end }}
    {{- include "ringward.variables" (list $extras (include "ringward.sync-environment" .)) | nindent 4 }}
    ports:
      - {name: operations, containerPort: {{ .Values.ports.operations }}}
    {{- /* No probe reads /healthz: a restart fixes none of its problems, and unready pods would block a rollout. */}}
    startupProbe:
      httpGet: {path: /livez, port: operations}
      periodSeconds: 2
      failureThreshold: {{ div (add .Values.startup.seconds 1) 2 }}
    livenessProbe:
      httpGet: {path: /livez, port: operations}
      periodSeconds: 10
      timeoutSeconds: 5
      failureThreshold: 6
    {{- include "ringward.sync-container" . | nindent 4 }}
      {{- if $hasCA }}
      - {name: ringward-nodes-ca, mountPath: /tls/nodes, readOnly: true}
      {{- end }}
      {{- if $hasCertificate }}
      - {name: ringward-client-tls, mountPath: /tls/client, readOnly: true}
      {{- end }}
volumes:
  - name: ringward-tables
    configMap: {name: {{ include "ringward.name" . }}-sync}
  - name: ringward-tmp
    emptyDir: {} {{- /* no sizeLimit, which would evict the pod: a comparison's file grows with the tables */}}
  {{- if $hasCA }}
  - name: ringward-nodes-ca {{- /* without the nodes' private key */}}
    secret: {secretName: {{ include "ringward.public-tls-secret" . | toYaml }}, items: [{key: ca.crt, path: ca.crt}]}
  {{- end }}
  {{- if $hasCertificate }}
  - name: ringward-client-tls
    secret: {secretName: {{ $sync.tls.secretName | toYaml }}, defaultMode: 0440}
  {{- end }}
  {{- with $sync.extraVolumes }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{/* Problems of the section `sync`, as a JSON list. */}}
{{- define "ringward.sync-problems" -}}
{{- $sync := include "ringward.sync-values" . | fromJson -}}
{{- $problems := list -}}
{{- if .Values.sidecar.enabled -}}
  {{- $problems = append $problems "sync.enabled: workers call the nodes' Service, which sidecars don't have; enable sync in a release without sidecar.enabled, on the same database" -}}
{{- end -}}
{{- if not (trim $sync.tables) -}}
  {{- $problems = append $problems "sync.tables: must be given, since sync.enabled is true; add --set-file sync.tables=sync.yaml" -}}
{{- else if not (contains ":" $sync.tables) -}}
  {{- $problems = append $problems "sync.tables: must be the text of the file, not its name; use --set-file in place of --set" -}}
{{- end -}}
{{- if not $sync.uriSecret.name -}}
  {{- $problems = append $problems "sync.uriSecret.name: must be given, since sync.enabled is true; name the Secret with the URI of the application's database" -}}
{{- end -}}
{{- if include "ringward.needs-token" . -}}
  {{- $clusterKey := (.Values.secretEnv).RINGWARD_DISTRIBUTED_CLUSTER_KEY | default .Values.cluster.keySecret -}}
  {{- if not $sync.keySecret.name -}}
    {{- $problems = append $problems (printf "sync.keySecret.name: must be given, since authn.method is %s; name a Secret with a key that has the roles read and write-data" .Values.authn.method) -}}
  {{- else if deepEqual $sync.keySecret $clusterKey -}}
    {{- $problems = append $problems "sync.keySecret: is also cluster.keySecret, so a worker could act as a node; give the workers a key of their own" -}}
  {{- end -}}
  {{- if and (eq .Values.authn.method "oidc") (not (.Values.authn.keysSecret).name) -}}
    {{- $problems = append $problems "authn.keysSecret.name: must be given, since sync workers cannot renew an OIDC token; create a named key for them" -}}
  {{- end -}}
{{- end -}}
{{- if and .Values.tls.public.clientCertificates (not $sync.tls.secretName) -}}
  {{- $problems = append $problems "sync.tls.secretName: must be given, since tls.public.clientCertificates is true; name a Secret with the workers' tls.crt and tls.key" -}}
{{- end -}}
{{- if and .Values.networkPolicy.enabled .Values.networkPolicy.egress.restricted (not $sync.egressRules) -}}
  {{- $problems = append $problems "sync.egressRules: must be given, since networkPolicy.egress.restricted is true; add a rule for the application's database" -}}
{{- end -}}
{{- range $own := include "ringward.sync-environment" . | fromYamlArray -}}
  {{- range $sync.extraEnv -}}
    {{- if eq .name $own.name -}}
      {{- $problems = append $problems (printf "sync.extraEnv: %s is already set by the chart; remove it" .name) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- toJson $problems -}}
{{- end }}
