{{/* Checks of an upgrade against the running release. Without a cluster, `lookup` finds nothing, and they pass. */}}

{{/* Fails if a rolling update would lose the quorum. Takes a list: the root context and the live StatefulSet.
Kubernetes replaces pods from the highest number down, and does not wait for unready pods with lower numbers. */}}
{{- define "coord.checkQuorum" -}}
{{- $root := first . }}
{{- $count := int (min $root.Values.replicas (dig "spec" "replicas" $root.Values.replicas (last .))) }}
{{- $unready := list }}
{{- range $i := until $count }}
{{- $name := printf "%s-%d" $root.Release.Name $i }}
{{- $pod := lookup "v1" "Pod" $root.Release.Namespace $name }}
{{- $isReady := false }}
{{- range dig "status" "conditions" list $pod }}
{{- if and (eq .type "Ready") (eq .status "True") }}
{{- $isReady = not $pod.metadata.deletionTimestamp }}
{{- end }}
{{- end }}
{{- if not $isReady }}
{{- $unready = append $unready $name }}
{{- else if and $unready (le (sub $count (len $unready) | add -1) (div $count 2)) }}
{{- fail (printf "this upgrade would restart %s and lose the quorum, because these pods are not ready: %s. Retry when they are ready. If the upgrade repairs them, add --set updateStrategy=OnDelete, which restarts no pod, and then run: kubectl --namespace %s delete pod %s" $name (join ", " $unready) $root.Release.Namespace (join " " $unready)) }}
{{- end }}
{{- end }}
{{- end }}

{{/* Fails if the strategy cannot become OnDelete. Takes a list: the root context and the live StatefulSet.
Earlier charts, which wrote no checksum, left `rollingUpdate` to its default. Server-side apply cannot remove a default. */}}
{{- define "coord.checkOnDelete" -}}
{{- $release := (first .).Release }}
{{- $live := last . }}
{{- if and (dig "spec" "updateStrategy" "rollingUpdate" "" $live) (not (dig "metadata" "annotations" "checksum/rollout" "" $live)) }}
{{- range dig "metadata" "managedFields" list $live }}
{{- if eq .operation "Apply" }}
{{- fail (printf "cannot set updateStrategy=OnDelete on a StatefulSet that an earlier chart created with server-side apply. Run `kubectl --namespace %s delete statefulset %s --cascade=orphan`, which keeps the pods running, and repeat this upgrade" $release.Namespace $release.Name) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* Fails if `storage` has changed. Takes a list: the root context and the live StatefulSet. */}}
{{- define "coord.checkStorage" -}}
{{- $root := first . }}
{{- $new := $root.Values.storage }}
{{- range dig "spec" "volumeClaimTemplates" list (last .) }}
{{- $size := .spec.resources.requests.storage }}
{{- $class := .spec.storageClassName | default "" }}
{{- if ne (include "coord.bytes" $size) (include "coord.bytes" $new.size) }}
{{- fail (printf "cannot change storage.size from %v to %v, because a StatefulSet's claim template is immutable. To grow the disks, expand each claim data-%s-N, run `kubectl --namespace %s delete statefulset %s --cascade=orphan`, which keeps the pods running, and repeat this upgrade. See \"Grow the disks\" in docs/operations/kubernetes.md" $size $new.size $root.Release.Name $root.Release.Namespace $root.Release.Name) }}
{{- else if ne $class ($new.className | default "") }}
{{- fail (printf "cannot change storage.className from %q to %q, because a volume keeps its class. See \"Grow the disks\" in docs/operations/kubernetes.md for how to move the nodes to new volumes" $class ($new.className | default "")) }}
{{- end }}
{{- end }}
{{- end }}

{{/* A quantity as a number. Kubernetes normalizes quantities, so 1024Mi is stored as 1Gi. */}}
{{- define "coord.bytes" -}}
{{- $unit := regexFind "([KMGTPE]i|[mkMGTPE])$" (toString .) }}
{{- $bytes := trimSuffix $unit (toString .) | float64 }}
{{- if eq $unit "m" }}
{{- $bytes = divf $bytes 1000 }}
{{- else if $unit }}
{{- range until (get (dict "K" 1 "M" 2 "G" 3 "T" 4 "P" 5 "E" 6) (trunc 1 $unit | upper)) }}
{{- $bytes = mulf $bytes (hasSuffix "i" $unit | ternary 1024 1000) }}
{{- end }}
{{- end }}
{{- $bytes }}
{{- end }}
