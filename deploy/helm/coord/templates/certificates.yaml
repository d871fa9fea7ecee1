{{- if eq .Values.tls.mode "cert-manager" }}
{{- $_ := required "tls.issuerRef.name is required with tls.mode=cert-manager" .Values.tls.issuerRef.name }}
{{- range splitList " " (include "coord.nodes" .) }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ . }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "coord.selector" (list $ "node") | nindent 4 }}
spec:
  secretName: {{ . }}-tls
  commonName: {{ . }}
  uris: ["coord://{{ $.Values.clusterId }}/node/{{ . }}"]
  dnsNames:
    - node.coord.internal
    - {{ . }}.{{ include "coord.domain" $ }}
    - {{ include "coord.domain" $ }}
    - {{ $.Release.Name }}-client.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}
    {{- include "coord.items" $.Values.tls.extraDnsNames | indent 4 }}
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  issuerRef: {{- toYaml $.Values.tls.issuerRef | nindent 4 }}
{{- end }}
{{- end }}
