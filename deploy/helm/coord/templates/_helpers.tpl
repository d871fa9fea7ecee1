{{/* The labels that select the pods of a component. Takes a list: the root context and the component. */}}
{{- define "coord.selector" -}}
app.kubernetes.io/name: coord
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* Helm reads a numeric tag as a float, and would print 20261228 as 2.0261228e+07. */}}
{{- define "coord.image" -}}
{{- $tag := .Values.image.tag | default .Chart.AppVersion }}
{{- required "image.repository is required; build the image from deploy/Containerfile" .Values.image.repository }}:
{{- kindIs "float64" $tag | ternary (int64 $tag) $tag }}
{{- end }}

{{- define "coord.anyHost" -}}
{{ if .Values.ipv6 }}[::]{{ else }}0.0.0.0{{ end }}
{{- end }}

{{/* The DNS name of the headless service. Each node is a subdomain of it. */}}
{{- define "coord.domain" -}}
{{ .Release.Name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The node IDs, which are also the pod names, separated by spaces. */}}
{{- define "coord.nodes" -}}
{{- range $i := until (int .Values.replicas) }}{{ if $i }} {{ end }}{{ $.Release.Name }}-{{ $i }}{{ end }}
{{- end }}

{{/* After a quick rollout, a client's DNS cache can have an old address for every node. The Service's address stays. */}}
{{- define "coord.endpoints" -}}
{{- range splitList " " (include "coord.nodes" .) }}{{ . }}.{{ include "coord.domain" $ }}:7400,{{ end }}
{{- .Release.Name }}-client.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:7400
{{- end }}

{{/* The configuration that all nodes share. The StatefulSet adds node_id and tls_dir. */}}
{{- define "coord.config" -}}
{{- $members := list }}
{{- range splitList " " (include "coord.nodes" .) }}
{{- $host := printf "%s.%s" . (include "coord.domain" $) }}
{{- $members = append $members (printf "%s=%s:7500,%s:7400" . $host $host) }}
{{- end }}
{{- $settings := dict
  "cluster_id" .Values.clusterId
  "members" $members
  "data_dir" "/var/lib/coord/data"
  "listen" (printf "%s:7400" (include "coord.anyHost" .))
  "peer_listen" (printf "%s:7500" (include "coord.anyHost" .))
  "http_listen" (printf "%s:7600" (include "coord.anyHost" .))
  "log_format" "json" }}
{{- if eq .Values.tls.mode "none" }}
{{- $_ := set $settings "insecure" true }}
{{- else }}
{{- $_ := set $settings "admin_token_hash" (required "adminTokenHash is required; copy admin_token_hash from a coord.toml that `coord init` wrote" .Values.adminTokenHash) }}
{{- end }}
{{- with .Values.backup }}
{{- if .destination }}
{{- $onClaim := and .claimName (hasPrefix "/var/backups/coord/" (printf "%s/" (clean .destination))) }}
{{- if not (or $onClaim (hasPrefix "s3://" .destination)) }}
{{- fail "backup.destination must be an s3:// URL, or a directory under /var/backups/coord with backup.claimName set" }}
{{- end }}
{{- $_ := set $settings "backup_destination" .destination }}
{{- $_ := set $settings "backup_interval_ms" .intervalMs }}
{{- $_ := set $settings "backup_keep" .keep }}
{{- if .keySecret }}
{{- $_ := set $settings "backup_key_file" "/etc/coord/backup/key" }}
{{- end }}
{{- end }}
{{- end }}
{{- $settings = mergeOverwrite $settings .Values.config }}
{{- $timeout := int ($settings.election_timeout_ms | default 600) }}
{{- $heartbeat := max ($settings.heartbeat_interval_ms | default 50) ($settings.idle_heartbeat_interval_ms | default 0) }}
{{- if ge (mul 3 $heartbeat) $timeout }}
{{- fail "config.election_timeout_ms must be more than three times each heartbeat interval" }}
{{- end }}
{{- if gt (int $settings.leader_lease_ms) $timeout }}
{{- fail "config.leader_lease_ms must not exceed config.election_timeout_ms" }}
{{- end }}
{{- /* Unlike toToml, toJson keeps whole numbers whole. Its scalars and lists are valid TOML. */}}
{{- range $name, $value := $settings }}
{{ $name }} = {{ toJson $value }}
{{- end }}
{{- end }}

{{/* Each configuration has its own ConfigMap, so only updated pods see a change. */}}
{{- define "coord.configName" -}}
{{ .Release.Name }}-{{ include "coord.config" . | sha256sum | trunc 10 }}
{{- end }}

{{/* A container that copies the pod's own TLS files. Takes a list: the root context, and "once" or "watch".
A subPath mount would select them too, but would never see a renewed certificate. */}}
{{- define "coord.tlsCopier" -}}
{{- $root := first . -}}
name: tls-{{ last . }}
image: {{ include "coord.image" $root | quote }}
imagePullPolicy: {{ $root.Values.image.pullPolicy }}
args:
  - sh
  - -ec
  - |
    trap 'kill $! || true; exit 0' TERM
    mkdir -p "/etc/coord/tls/$NODE"
    cd "/etc/coord/tls/$NODE"
    while true; do
      for file in ca.crt tls.key tls.crt; do
        source="/etc/coord/secrets/$NODE/$file"
        cmp -s "$source" $file || install -m 400 "$source" $file.new
      done
      for file in ca.crt tls.key tls.crt; do
        [ ! -e $file.new ] || mv -f $file.new $file
      done
      [ "$0" = watch ] || exit 0
      sleep 10 & wait $!
    done
  - {{ last . }}
env:
  - name: NODE
    valueFrom:
      fieldRef: {fieldPath: metadata.name}
resources:
  requests: {cpu: 50m, memory: 32Mi}
  limits: {cpu: 50m, memory: 32Mi}
securityContext: {{- toYaml $root.Values.securityContext | nindent 2 }}
volumeMounts:
  - {name: secrets, mountPath: /etc/coord/secrets, readOnly: true}
  - {name: tls, mountPath: /etc/coord/tls}
{{- end }}
