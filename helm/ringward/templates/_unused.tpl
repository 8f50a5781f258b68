{{/*
The values that are set but have no effect, each with the reason, as a JSON list. They are only warned of, because
one file of values may serve several set-ups. A value counts as set if it is neither empty, false nor its default.
*/}}
{{- define "ringward.unused-values" -}}
{{- $defaults := .Files.Get "files/defaults.json" | fromJson -}}
{{- $given := include "ringward.flat-values" (list "" .Values) | fromYaml -}}
{{- $rules := include "ringward.unused-rules" . | fromYamlArray -}}
{{- $lines := list -}}
{{- range $key, $value := $given -}}
  {{- if and $value (ne (toJson $value) (toJson (index $defaults $key))) -}}
    {{- $reasons := list -}}
    {{- range $rule := $rules -}}
      {{- range .values -}}
        {{- if and $rule.when (hasPrefix (print . ".") (print $key ".")) -}}
          {{- $reasons = append $reasons $rule.because -}}
        {{- end -}}
      {{- end -}}
    {{- end -}}
    {{- $name := print (trimSuffix ".key" $key) ".name" -}}
    {{- if and (hasSuffix ".key" $key) (hasKey $defaults $name) (not (index $given $name)) -}}
      {{- $reasons = append $reasons (print $name " is empty") -}}
    {{- end -}}
    {{- with $reasons -}}
      {{- $lines = append $lines (print $key ", because " (first .)) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- /* The rules above skip false, which is the only way to set this value. */ -}}
{{- if and (eq (toJson .Values.sidecar.readinessProbe) "false") (not .Values.sidecar.enabled) -}}
  {{- $lines = append $lines "sidecar.readinessProbe, because sidecar.enabled is false" -}}
{{- end -}}
{{- toJson $lines -}}
{{- end }}

{{/* Values by their dotted keys, as YAML. Given: the prefix of the keys, and a mapping. */}}
{{- define "ringward.flat-values" -}}
{{- $prefix := first . -}}
{{- range $name, $value := last . -}}
  {{- if kindIs "map" $value -}}
    {{- include "ringward.flat-values" (list (print $prefix $name ".") $value) -}}
  {{- else -}}
    {{- printf "%s: %s\n" (print $prefix $name | toJson) (toJson $value) -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/* When values have no effect. A key stands for all below it, and the first rule that applies gives the reason. */}}
{{- define "ringward.unused-rules" -}}
{{- $v := .Values -}}
{{- $hasRoutes := or $v.gateway.httpHostnames $v.gateway.grpcHostnames -}}
{{- $hasHttpRoute := or $v.gateway.httpHostnames (eq (include "ringward.grpc-route-kind" .) "HTTPRoute") -}}
{{- $autoscaler := include (print .Template.BasePath "/autoscaler.yaml") . -}}
- when: {{ not (contains "/charts/" .Template.BasePath) }} # a subchart also gets the global values of other charts
  because: the chart reads no global values
  values: [global]
- when: {{ not (empty $v.sidecar.enabled) }}
  because: sidecar.enabled is true, so the application's chart defines the pod and its Services
  values: [affinity, autoscaling, deploymentAnnotations, deploymentLabels, disruptionBudget, gateway, image.pullSecrets,
    ingress, networkPolicy, nodeSelector, podAnnotations, podLabels, priorityClassName, replicas, runAsUser, service,
    serviceAccount, spread, test, tolerations]
- when: {{ not (empty $v.image.digest) }}
  because: image.digest is set
  values: [image.tag]
- when: {{ not $v.autoscaling.enabled }}
  because: autoscaling.enabled is false
  values: [autoscaling]
- when: {{ not (contains "averageUtilization" $autoscaler) }}
  because: the CPU request is missing or too large for it, so the target is 60 % of what a node can use
  values: [autoscaling.cpuPercent]
- when: {{ not $v.disruptionBudget.enabled }}
  because: disruptionBudget.enabled is false
  values: [disruptionBudget]
- when: {{ not $v.cluster.enabled }}
  because: cluster.enabled is false
  values: [cluster.forward, cluster.keySecret, cluster.membership, cluster.scope, config.distributed, networkPolicy.peers,
    ports.gossip, ports.peers, tls.peers, zone.value]
- when: {{ and (not $v.cluster.enabled) (ne $v.zone.from "none") }}
  because: cluster.enabled is false
  values: [zone.from]
- when: {{ ne $v.zone.from "value" }}
  because: zone.from is not value
  values: [zone.value]
- when: {{ ne $v.cluster.membership.engine "serf" }}
  because: cluster.membership.engine is not serf
  values: [cluster.membership.serf, ports.gossip]
- when: {{ ne $v.database.engine "postgres" }}
  because: database.engine is not postgres
  values: [database.caConfigMap, database.caSecret, database.passwordSecret]
- when: {{ ne $v.database.engine "sqlite" }}
  because: database.engine is not sqlite
  values: [persistence]
- when: {{ not (empty $v.persistence.existingClaim) }}
  because: persistence.existingClaim is set
  values: [persistence.accessMode, persistence.size, persistence.storageClass]
- when: {{ ne $v.migrations.by "job" }}
  because: migrations.by is not job
  values: [migrations]
- when: {{ ne $v.authn.method "preshared" }}
  because: authn.method is not preshared
  values: [authn.presharedSecret]
- when: {{ ne $v.authn.method "oidc" }}
  because: authn.method is not oidc
  values: [authn.oidc, config.authn.oidc]
- when: {{ or (eq $v.authn.method "oidc") (and (eq $v.authn.method "preshared") (not $v.authn.presharedSecret.name)) }}
  because: helm test has no preshared key to write with
  values: [test.tenant]
- when: {{ not $v.rateLimit.perSecond }}
  because: rateLimit.perSecond is 0
  values: [rateLimit.redisSecret]
- when: {{ not $v.tls.public.issuer.name }}
  because: tls.public.issuer.name is empty, so the chart requests no certificate
  values: [tls.public.dnsNames, tls.public.issuer]
- when: {{ not $v.externalSecrets.secrets }}
  because: externalSecrets.secrets is empty
  values: [externalSecrets]
- when: {{ not (or $v.ingress.http.host $v.ingress.grpc.host) }}
  because: neither ingress.http.host nor ingress.grpc.host is set
  values: [ingress.className]
{{- range list "grpc" "http" }}
- when: {{ not (index $v.ingress .).host }}
  because: ingress.{{ . }}.host is empty
  values: [ingress.{{ . }}]
{{- end }}
- when: {{ not $hasRoutes }}
  because: gateway.httpHostnames and gateway.grpcHostnames are empty
  values: [gateway]
- when: {{ not $v.gateway.grpcHostnames }}
  because: gateway.grpcHostnames is empty
  values: [gateway.grpcRouteKind]
- when: {{ or (not $hasHttpRoute) (eq ($v.gateway.provider | default "") "gke") }}
  because: only an HTTPRoute has timeouts, and none on GKE
  values: [gateway.streamTimeout]
- when: {{ not (include "ringward.backend-tls" .) }}
  because: tls.public.enabled or gateway.backendTLS.enabled is false
  values: [gateway.backendTLS]
- when: {{ not $v.networkPolicy.enabled }}
  because: networkPolicy.enabled is false
  values: [networkPolicy]
- when: {{ not $v.networkPolicy.egress.restricted }}
  because: networkPolicy.egress.restricted is false
  values: [networkPolicy.egress]
- when: {{ not $v.serviceAccount.create }}
  because: serviceAccount.create is false
  values: [serviceAccount.annotations]
- when: {{ not ($v.sync).enabled }}
  because: sync.enabled is false
  values: [sync]
- when: {{ eq (toJson (($v.sync).install).enabled) "false" }}
  because: sync.install.enabled is false
  values: [sync.install]
- when: {{ not (include "ringward.needs-token" .) }}
  because: authn.method is neither preshared nor oidc
  values: [sync.keySecret]
- when: {{ not $v.tls.public.enabled }}
  because: tls.public.enabled is false
  values: [sync.tls]
- when: {{ not (and $v.networkPolicy.enabled $v.networkPolicy.egress.restricted) }}
  because: networkPolicy.enabled or networkPolicy.egress.restricted is false
  values: [sync.egressRules]
{{- range list "dashboards" "rules" "serviceMonitor" }}
- when: {{ not (index $v.monitoring .).enabled }}
  because: monitoring.{{ . }}.enabled is false
  values: [monitoring.{{ . }}]
{{- end }}
{{- end }}
