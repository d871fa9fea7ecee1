{{/* What the pods of nodes, workers and `coord web` have in common.
Each template takes a list: the root context and the component. The nodes' values are at the top level,
and the others' are under the component's name. Values that are reused from an earlier chart lack newer keys. */}}

{{- define "coord.podValues" -}}
{{ eq (last .) "node" | ternary (first .).Values (get (first .).Values (last .)) | toJson }}
{{- end }}

{{/* Labels and annotations must be strings, but `--set` and unquoted YAML also give numbers and booleans. */}}
{{- define "coord.strings" -}}
{{- range $name, $value := . }}
{{ quote $name }}: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
{{- end }}
{{- end }}

{{- define "coord.podLabels" -}}
{{- $labels := (include "coord.podValues" . | fromJson).podLabels }}
{{- range $name, $_ := include "coord.selector" . | fromYaml }}
{{- if hasKey ($labels | default dict) $name }}
{{- fail (printf "podLabels cannot set %s, because the chart selects its pods by that label" $name) }}
{{- end }}
{{- end }}
{{- include "coord.selector" . }}
{{- include "coord.strings" $labels }}
{{- end }}

{{/* The fields of the pod's spec that say where it runs, and as whom. */}}
{{- define "coord.podSpec" -}}
{{- $root := first . }}
{{- $values := include "coord.podValues" . | fromJson }}
{{- $selector := dict "matchLabels" (include "coord.selector" . | fromYaml) -}}
automountServiceAccountToken: {{ $values.automountServiceAccountToken | default false }}
{{- /* Service links would add COORD_* variables, which our programs read as settings. */}}
enableServiceLinks: false
securityContext: {{- toYaml $root.Values.podSecurityContext | nindent 2 }}
imagePullSecrets: {{- toYaml $root.Values.imagePullSecrets | nindent 2 }}
{{- range $field := list "serviceAccountName" "runtimeClassName" "priorityClassName" "nodeSelector" "tolerations" "affinity" }}
{{- with get $values $field }}
{{ $field }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- with $values.topologySpreadConstraints }}
topologySpreadConstraints:
  {{- /* Without a selector, a constraint would count no pods, and do nothing. */}}
  {{- range . }}
  - {{ set . "labelSelector" (.labelSelector | default $selector) | toJson }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The items of a list from the values, to follow the chart's own items. */}}
{{- define "coord.items" -}}
{{- range . }}
- {{ toJson . }}
{{- end }}
{{- end }}
