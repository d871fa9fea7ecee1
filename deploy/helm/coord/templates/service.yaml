apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "coord.selector" (list . "node") | nindent 4 }}
spec:
  clusterIP: None
  # Nodes become ready by electing a leader, so they must find each other before that.
  publishNotReadyAddresses: true
  selector: {{- include "coord.selector" (list . "node") | nindent 4 }}
  # Keeps a service mesh from guessing the protocols.
  ports:
    - {name: client, port: 7400, appProtocol: tcp}
    - {name: peer, port: 7500, appProtocol: tcp}
    - {name: http, port: 7600, appProtocol: tcp}
{{- $clients := .Values.clientService | default dict }}
{{- $type := $clients.type | default "ClusterIP" }}
{{- if and (eq .Values.tls.mode "none") (ne $type "ClusterIP") }}
{{- fail "clientService would give full access to everyone who can reach it, because tls.mode is none. Enable TLS, or keep clientService.type=ClusterIP" }}
{{- end }}
---
# An address that does not change with the pods, and leads to any ready node.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-client
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "coord.selector" (list . "node") | nindent 4 }}
  {{- with $clients.annotations }}
  annotations: {{- include "coord.strings" . | indent 4 }}
  {{- end }}
spec:
  type: {{ $type }}
  {{- if and $clients.loadBalancerSourceRanges (eq $type "LoadBalancer") }}
  loadBalancerSourceRanges: {{ toJson $clients.loadBalancerSourceRanges }}
  {{- end }}
  {{- if and $clients.externalTrafficPolicy (ne $type "ClusterIP") }}
  externalTrafficPolicy: {{ $clients.externalTrafficPolicy }}
  {{- end }}
  selector: {{- include "coord.selector" (list . "node") | nindent 4 }}
  ports:
    - {name: client, port: 7400, appProtocol: tcp}
