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
{{- else if $policy.protectPeers }}
{{- /* Policies add up, so this one would reopen ports that another policy has closed. */}}
{{- $isAlone := true }}
{{- range (lookup "networking.k8s.io/v1" "NetworkPolicy" .Release.Namespace "").items }}
{{- if ne (dig "metadata" "labels" "app.kubernetes.io/name" "" .) "coord" }}
{{- $isAlone = false }}
{{- end }}
{{- end }}
{{- if $isAlone }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}-node
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "coord.selector" (list . "node") | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "coord.selector" (list . "node") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 7500}]
      from:
        - podSelector:
            matchLabels: {{- include "coord.selector" (list . "node") | nindent 14 }}
    # The ranges are for sidecars. The single ports are for network plugins that ignore endPort.
    - ports: [{port: 7400}, {port: 7600}, {port: 1, endPort: 7499}, {port: 7501, endPort: 65535}]
{{- end }}
{{- end }}
