{{/*
The database password as a file, which is read for each new connection. The templates that take a section are given
.Values.database or .Values.migrations, which both have passwordFile and passwordFileSecret.
*/}}

{{/* A variable, not a key of the configuration file: a Job with a user of its own reads that file too. */}}
{{- define "ringward.password-environment" -}}
{{- with (.passwordFileSecret).name | empty | ternary .passwordFile "/database-password/password" -}}
- {name: RINGWARD_DATABASE_PASSWORD_FILE, value: {{ quote . }}}
{{ end -}}
{{- end }}

{{/* The whole folder, since Kubernetes does not update a subPath. */}}
{{- define "ringward.password-mount" -}}
{{- if (.passwordFileSecret).name }}
- {name: ringward-database-password, mountPath: /database-password, readOnly: true}
{{- end }}
{{- end }}

{{/* The node reads it through the pod's fsGroup, like its certificates. It would warn of a file that all users can read. */}}
{{- define "ringward.password-volume" -}}
{{- if (.passwordFileSecret).name }}
- name: ringward-database-password
  secret: {secretName: {{ .passwordFileSecret.name | quote }}, items: [{key: {{ .passwordFileSecret.key | default "password" | quote }}, path: password}], defaultMode: 0440}
{{- end }}
{{- end }}

{{/* The problems of both sections, as a JSON list. */}}
{{- define "ringward.password-problems" -}}
{{- $problems := list -}}
{{- $database := .Values.database -}}
{{- range $section := list "database" "migrations" -}}
  {{- $login := index $.Values $section -}}
  {{- $secret := $login.passwordFileSecret | default dict -}}
  {{- $place := print $section ($secret.name | empty | ternary ".passwordFile" ".passwordFileSecret") -}}
  {{- if and $login.passwordFile $secret.name -}}
    {{- $problems = append $problems (printf "%s: give passwordFile or passwordFileSecret, not both" $section) -}}
  {{- else if $login.passwordFile -}}
    {{- with include "ringward.password-path-problem" (list $ $login.passwordFile) -}}
      {{- $problems = append $problems (printf "%s: %q %s" $place $login.passwordFile .) -}}
    {{- end -}}
  {{- else if $secret.name -}}
    {{- $key := $secret.key | default "password" -}}
    {{- $fetched := get ($.Values.externalSecrets.secrets | default dict) $secret.name -}}
    {{- if and $fetched (not (hasKey $fetched $key)) -}}
      {{- $problems = append $problems (printf "%s: externalSecrets.secrets.%s has no key %q; add it, or name another key" $place $secret.name $key) -}}
    {{- end -}}
  {{- end -}}
  {{- if not (or $login.passwordFile $secret.name) -}}
  {{- else if ne $database.engine "postgres" -}}
    {{- $problems = append $problems (printf "%s: only postgres takes a password, and the engine is %s" $place $database.engine) -}}
  {{- else if eq $section "migrations" -}}
    {{- if not (and (eq $login.by "job") $login.uriSecret.name) -}}
      {{- $problems = append $problems (printf "%s: is for a Job with a user of its own; set migrations.by to job and give migrations.uriSecret, or remove it" $place) -}}
    {{- end -}}
  {{- else -}}
    {{- range include "ringward.other-passwords" $ | fromJsonArray -}}
      {{- $problems = append $problems (printf "%s: %s gives a password too; remove one of them" $place .) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- concat $problems (include "ringward.vault-problems" . | fromJsonArray) | toJson -}}
{{- end }}

{{/* The values that give the nodes a password in another way, as a JSON list. */}}
{{- define "ringward.other-passwords" -}}
{{- $places := list -}}
{{- $database := .Values.database -}}
{{- if $database.passwordSecret.name -}}
  {{- $places = append $places "database.passwordSecret" -}}
{{- end -}}
{{- range $place, $part := dict "database" $database "database.writer" $database.writer "database.reader" $database.reader -}}
  {{- if regexMatch "(^|[?& ])passfile=" $part.uri -}}
    {{- $places = append $places (printf "passfile in %s.uri" $place) -}}
  {{- end -}}
{{- end -}}
{{- range .Values.extraEnv -}}
  {{- if has .name (list "PGPASSFILE" "PGPASSWORD") -}}
    {{- $places = append $places (print .name " in extraEnv") -}}
  {{- end -}}
{{- end -}}
{{- toJson $places -}}
{{- end }}

{{/* Why no current password would be at a path, as the rest of a sentence; or nothing. Given: the root context and the path. */}}
{{- define "ringward.password-path-problem" -}}
{{- $root := first . -}}
{{- $path := clean (last .) -}}
{{- $mount := include "ringward.mount-of" (list $root $path) | fromJson -}}
{{- $kind := $mount.kind | default "" -}}
{{- $hasSubPath := or $mount.subPath $mount.subPathExpr -}}
{{- $hasWriter := $root.Values.sidecar.enabled -}} {{- /* the application's own containers are not in these values */ -}}
{{- range concat ($root.Values.extraSidecars | default list) ($root.Values.extraInitContainers | default list) -}}
  {{- range .volumeMounts -}}
    {{- $hasWriter = or $hasWriter (and (eq (toString .name) (toString $mount.name)) (not .readOnly)) -}}
  {{- end -}}
{{- end -}}
{{- $isShared := eq ($mount.name | default "" | toString) "ringward-tmp" -}}
{{- range $root.Values.extraVolumeMounts -}}
  {{- $isShared = or $isShared (eq (toString .name) (toString $mount.name)) -}}
{{- end -}}
{{- if not (isAbs $path) -}}
is relative; give an absolute path
{{- else if eq $kind "injected" -}}
{{- else if not $isShared -}}
is in none of extraVolumeMounts; mount its volume there, or list its folder in injectedFolders if a webhook such as Vault's injector mounts it
{{- else if and $hasSubPath (or (has $kind (list "configMap" "projected" "secret")) (eq (clean $mount.mountPath) $path)) -}}
is mounted with subPath, so it would keep the first password; mount the whole volume
{{- else if and (eq $kind "emptyDir") (not $hasWriter) -}}
is in the empty volume {{ $mount.name }}, which no container of extraSidecars or extraInitContainers mounts for writing; add the one that writes the file there
{{- end -}}
{{- end }}

{{/* The annotations that Vault's injector lacks to serve the migration, as a JSON list of problems. */}}
{{- define "ringward.vault-problems" -}}
{{- $problems := list -}}
{{- $inject := "vault.hashicorp.com/agent-inject" -}}
{{- $nodes := .Values.podAnnotations | default dict -}}
{{- if and (eq .Values.migrations.by "job") (include "ringward.is-injected" (list . .Values.database.passwordFile)) (eq (get $nodes $inject) "true") -}}
  {{- if ne (get $nodes "vault.hashicorp.com/agent-init-first") "true" -}}
    {{- $problems = append $problems "podAnnotations: the wait for the migration would run before Vault's agent has written database.passwordFile; add vault.hashicorp.com/agent-init-first: \"true\"" -}}
  {{- end -}}
  {{- if and (not .Values.migrations.uriSecret.name) (not (hasKey (.Values.migrations.podAnnotations | default dict) $inject)) -}}
    {{- $problems = append $problems "migrations.podAnnotations: the Job reads database.passwordFile too; repeat Vault's annotations here, and add vault.hashicorp.com/agent-pre-populate-only: \"true\"" -}}
  {{- end -}}
{{- end -}}
{{- toJson $problems -}}
{{- end }}

{{/* Not empty if a path is in one of injectedFolders. Given: the root context, and the path or nothing. */}}
{{- define "ringward.is-injected" -}}
{{- if and (last .) (eq ((include "ringward.mount-of" . | fromJson).kind | default "") "injected") }}true{{ end -}}
{{- end }}
