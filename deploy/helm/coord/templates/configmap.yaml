apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "coord.configName" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "coord.selector" (list . "node") | nindent 4 }}
data:
  coord.toml: |
    {{- include "coord.config" . | trim | nindent 4 }}
{{- /* Helm would delete the earlier versions, which pods need until they are updated. */}}
{{- range (lookup "v1" "ConfigMap" .Release.Namespace "").items }}
{{- $owner := dig "metadata" "annotations" "meta.helm.sh/release-name" "" . }}
{{- $isVersion := regexMatch (printf "^%s(-[0-9a-f]{10})?$" $.Release.Name) .metadata.name }}
{{- if and (eq $owner $.Release.Name) $isVersion (dig "data" "coord.toml" "" .) (ne .metadata.name (include "coord.configName" $)) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .metadata.name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "coord.selector" (list $ "node") | nindent 4 }}
data: {{ toJson .data }}
{{- end }}
{{- end }}
