{{/* Who may call a node: the choice of authentication, and the protection of the ports between nodes. */}}

{{/* "true" if callers need a key or a token; else empty. */}}
{{- define "ringward.needs-token" -}}
{{- if has .Values.authn.method (list "preshared" "oidc") }}true{{ end -}}
{{- end }}

{{/*
The address of gRPC and REST if callers don't authenticate. Otherwise it is empty, and the node itself chooses every
interface.
*/}}
{{- define "ringward.keyless-host" -}}
{{- if not (or (include "ringward.needs-token" .) .Values.tls.public.clientCertificates) -}}
{{ .Values.sidecar.enabled | ternary "127.0.0.1" "::" }}
{{- end -}}
{{- end }}

{{/* "true" if a setting has a value, or may get one that the chart cannot see. Given: the root context and the key. */}}
{{- define "ringward.may-be-set" -}}
{{- $found := include "ringward.setting" (append . "") | fromJson -}}
{{- if or $found.unknown (not (has $found.value (list "" "[]"))) }}true{{ end -}}
{{- end }}

{{/* Problems with how callers authenticate, as a JSON list. */}}
{{- define "ringward.authn-problems" -}}
{{- $problems := list -}}
{{- $authn := .Values.authn -}}
{{- if eq $authn.method "preshared" -}}
  {{- if not (or $authn.presharedSecret.name ($authn.keysSecret).name) -}}
    {{- $problems = append $problems "authn.presharedSecret.name: must be given (or authn.keysSecret.name), since authn.method is preshared" -}}
  {{- end -}}
{{- else if eq $authn.method "oidc" -}}
  {{- if not (and $authn.oidc.issuer (or $authn.oidc.audience $authn.oidc.clientIds)) -}}
    {{- $problems = append $problems "authn.oidc: issuer and audience must be given, since authn.method is oidc (or clientIds instead of the audience)" -}}
  {{- end -}}
  {{- if not (or (include "ringward.may-be-set" (list . "authn.oidc.roles_claim")) (include "ringward.may-be-set" (list . "authn.oidc.roles"))) -}}
    {{- $problems = append $problems "config.authn.oidc.roles_claim: must be given, to say what a token may do; or name the roles of all tokens in config.authn.oidc.roles, such as [check, read]" -}}
  {{- end -}}
  {{- if not (or (include "ringward.may-be-set" (list . "authn.oidc.tenants_claim")) (include "ringward.may-be-set" (list . "authn.oidc.tenants"))) -}}
    {{- $problems = append $problems "config.authn.oidc.tenants_claim: must be given, to say which tenants a token may use; or name the tenants of all tokens in config.authn.oidc.tenants, such as [t1]" -}}
  {{- end -}}
  {{- $claim := include "ringward.setting" (list . "authn.oidc.tenants_claim" "") | fromJson -}}
  {{- $tenants := include "ringward.setting" (list . "authn.oidc.tenants" "") | fromJson -}}
  {{- if and $claim.value (not (has $tenants.value (list "" "[]"))) -}}
    {{- $problems = append $problems (printf "%s: cannot be given with %s; remove one of them" $tenants.place $claim.place) -}}
  {{- end -}}
  {{- $expiry := include "ringward.setting" (list . "authn.oidc.enforce_expiry" "true") | fromJson -}}
  {{- if and (has (lower $expiry.value) (list "0" "f" "false")) (not $expiry.unknown) -}}
    {{- $problems = append $problems (printf "%s: cannot be false, since every token needs an expiry; remove it" $expiry.place) -}}
  {{- end -}}
{{- else -}}
  {{- $credentials := dict "authn.keysSecret.name" ($authn.keysSecret).name "authn.presharedSecret.name" $authn.presharedSecret.name "authn.oidc.issuer" $authn.oidc.issuer "config.authn" (.Values.config).authn -}}
  {{- range list "RINGWARD_AUTHN_PRESHARED_KEYS" "RINGWARD_INSIGHT_KEYS" -}}
    {{- $_ := set $credentials (print "secretEnv." .) (get ($.Values.secretEnv | default dict) .) -}}
  {{- end -}}
  {{- $given := list -}}
  {{- range $place, $value := $credentials -}}
    {{- if $value -}}
      {{- $given = append $given $place -}}
    {{- end -}}
  {{- end -}}
  {{- if $given -}}
    {{- $problems = append $problems (printf "authn.method: must be preshared or oidc, since %s is given; otherwise no caller would need a key" (first $given)) -}}
  {{- else if or .Values.sidecar.enabled .Values.tls.public.clientCertificates -}}
    {{- /* No stranger can call: a sidecar listens on loopback, and certificates authenticate. */ -}}
  {{- else if not $authn.method -}}
    {{- $problems = append $problems "authn.method: choose how callers authenticate (README.md, \"Authentication\"). To require the keys in a Secret, add --set authn.method=preshared,authn.keysSecret.name=SECRET or, to let anyone who can connect read and change everything, --set authn.method=none" -}}
  {{- else if not .Values.defaultsVersion -}}
    {{- /* With --reuse-values, an earlier chart's default cannot be told from the user's own choice. */ -}}
    {{- $problems = append $problems "authn.method: none may be the default of the installed chart, not your choice; upgrade with --reset-then-reuse-values in place of --reuse-values, and set authn.method" -}}
  {{- end -}}
{{- end -}}
{{- toJson $problems -}}
{{- end }}

{{/* Problems with how nodes authenticate each other, as a JSON list. Other pods can always reach a node's peer port. */}}
{{- define "ringward.peer-problems" -}}
{{- $problems := list -}}
{{- $secrets := .Values.secretEnv | default dict -}}
{{- $key := $secrets.RINGWARD_DISTRIBUTED_CLUSTER_KEY | default .Values.cluster.keySecret -}}
{{- if $key.name -}}
  {{- $ofClients := dict "authn.presharedSecret" .Values.authn.presharedSecret "secretEnv.RINGWARD_AUTHN_PRESHARED_KEYS" $secrets.RINGWARD_AUTHN_PRESHARED_KEYS "secretEnv.RINGWARD_INSIGHT_KEYS" $secrets.RINGWARD_INSIGHT_KEYS -}}
  {{- range $place, $secret := $ofClients -}}
    {{- if deepEqual $secret $key -}}
      {{- $problems = append $problems (printf "cluster.keySecret: is also %s, so a client could act as a node; give the cluster a key of its own" $place) -}}
    {{- end -}}
  {{- end -}}
{{- else if or (include "ringward.may-be-set" (list . "distributed.cluster_key")) (include "ringward.may-be-set" (list . "distributed.cluster_key_file")) -}}
  {{- /* Only the node can check a key from extraEnv or envFrom. */ -}}
{{- else if not .Values.tls.peers.enabled -}}
  {{- $problems = append $problems "cluster.keySecret.name: must be given, or tls.peers.enabled be true, so that only nodes can use the peer port. Create the Secret with: kubectl create secret generic ringward-cluster --from-literal=cluster-key=\"$(openssl rand -hex 32)\"" -}}
{{- else if and .Values.tls.public.clientCertificates (eq (include "ringward.public-tls-secret" .) (include "ringward.peers-tls-secret" .)) -}}
  {{- $problems = append $problems "cluster.keySecret.name: must be given, since tls.peers has the CA of the clients' certificates, so clients could act as nodes" -}}
{{- end -}}
{{- with .Values.cluster.membership -}}
  {{- if and (eq .engine "serf") (not .serf.keyringSecret.name) -}}
    {{- $problems = append $problems "cluster.membership.serf.keyringSecret.name: must be given, so that only nodes can join the gossip; values/gossip.yaml shows how to create the Secret" -}}
  {{- end -}}
{{- end -}}
{{- toJson $problems -}}
{{- end }}

{{/* The keys and database URIs with a placeholder that nothing will fill in, as a JSON list of problems. */}}
{{- define "ringward.placeholder-problems" -}}
{{- $problems := list -}}
{{- with .Values.database -}}
  {{- range $place, $uri := dict "database.uri" .uri "database.writer.uri" .writer.uri "database.reader.uri" .reader.uri -}}
    {{- if regexMatch `\$[{(][A-Za-z_]|\{\{` $uri -}}
      {{- $problems = append $problems (printf "%s: has an unfilled placeholder; write the URI itself, or put it into a Secret (uriSecret)" $place) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- range .Values.extraEnv -}}
  {{- $isChecked := regexMatch "^(RINGWARD|PERMIFY)_(AUTHN_PRESHARED_KEYS|INSIGHT_KEYS|DISTRIBUTED_CLUSTER_KEY|DATABASE_(READER_|WRITER_)?URI)$" .name -}}
  {{- if and $isChecked (regexMatch `\$\{[A-Za-z_][^{}]*\}` (.value | default "")) -}}
    {{- $problems = append $problems (printf "extraEnv: %s has an unfilled placeholder; Kubernetes fills in $(NAME), but not ${NAME}" .name) -}}
  {{- end -}}
{{- end -}}
{{- toJson $problems -}}
{{- end }}
