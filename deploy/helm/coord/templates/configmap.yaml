apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "coord.selector" (list . "node") | nindent 4 }}
data:
  coord.toml: |
    {{- include "coord.config" . | trim | nindent 4 }}
