{{- $policy := .Values.networkPolicy | default dict }}
{{- if $policy.enabled }}
{{- $sources := dict
  "node" (dict "client" $policy.clients "http" $policy.monitoring)
  "worker" (dict "metrics" $policy.monitoring)
  "web" (dict "web" $policy.web) }}
{{- range $component, $ports := $sources }}
{{- if or (eq $component "node") (index $.Values $component).enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $.Release.Name }}-{{ $component }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "coord.selector" (list $ $component) | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "coord.selector" (list $ $component) | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    {{- if eq $component "node" }}
    - ports: [{port: peer}]
      from:
        - podSelector:
            matchLabels: {{- include "coord.selector" (list $ "node") | nindent 14 }}
    - ports: [{port: client}]
      from:
        {{- range list "node" "worker" "web" }}
        - podSelector:
            matchLabels: {{- include "coord.selector" (list $ .) | nindent 14 }}
        {{- end }}
    {{- end }}
    {{- range $port, $from := $ports }}
    {{- /* A rule with an empty `from` would admit everyone. */}}
    {{- if $from }}
    - ports: [{port: {{ $port }}}]
      from: {{- toYaml $from | nindent 8 }}
    {{- end }}
    {{- end }}
{{- end }}
{{- end }}
{{- end }}
