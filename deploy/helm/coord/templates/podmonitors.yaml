{{- if .Values.podMonitor.enabled }}
{{- range $component, $port := dict "node" "http" "worker" "metrics" }}
{{- if or (eq $component "node") $.Values.worker.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $.Release.Name }}-{{ $component }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "coord.selector" (list $ $component) | nindent 4 }}
    {{- with $.Values.podMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "coord.selector" (list $ $component) | nindent 6 }}
  podMetricsEndpoints:
    - port: {{ $port }}
      interval: {{ $.Values.podMonitor.interval }}
      # A pod's IP address changes with each restart, but its name does not.
      relabelings:
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
{{- end }}
{{- end }}
{{- end }}
