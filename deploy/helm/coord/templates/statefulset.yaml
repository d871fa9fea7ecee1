{{- /* Kubernetes would accept a longer name, but then fail to create the pods. */}}
{{- if or (gt (len .Release.Name) 52) (contains "." .Release.Name) }}
{{- fail "the release name must have at most 52 characters and no dots, because it names the pods" }}
{{- end }}
{{- $pod := include "coord.nodePod" . }}
{{- $strategy := .Values.updateStrategy | default "RollingUpdate" }}
{{- /* An upgrade that leaves this checksum unchanged starts no rolling update. */}}
{{- $rollout := print $strategy $pod | sha256sum }}
{{- if .Release.IsUpgrade }}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- include "coord.checkStorage" (list . $live) }}
{{- $isChanged := ne $rollout (dig "metadata" "annotations" "checksum/rollout" "" $live) }}
{{- if eq $strategy "OnDelete" }}
{{- include "coord.checkOnDelete" (list . $live) }}
{{- else if and $isChanged (not .Values.maintenance) }}
{{- include "coord.checkQuorum" (list . $live) }}
{{- end }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "coord.selector" (list . "node") | nindent 4 }}
  annotations:
    checksum/rollout: {{ quote $rollout }}
spec:
  serviceName: {{ .Release.Name }}
  replicas: {{ .Values.replicas }}
  # No node is ready until there is a leader, so they must start together.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  updateStrategy:
    type: {{ $strategy }}
    {{- /* null removes the default that Kubernetes has stored, which OnDelete does not allow. */}}
    rollingUpdate: {{ eq $strategy "OnDelete" | ternary "null" "{partition: 0}" }}
  selector:
    matchLabels: {{- include "coord.selector" (list . "node") | nindent 6 }}
  template: {{- $pod }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size | quote }}}

{{- define "coord.nodePod" }}
{{- $tls := ne .Values.tls.mode "none" }}
{{- $prefix := ternary "tls" "node" (eq .Values.tls.mode "cert-manager") }}
    metadata:
      labels: {{- include "coord.podLabels" (list . "node") | nindent 8 }}
      annotations:
        checksum/config: {{ include "coord.config" . | sha256sum | quote }}
        {{- include "coord.strings" (merge (dict) (.Values.podAnnotations | default dict) (dict "kubectl.kubernetes.io/default-container" "coord")) | indent 8 }}
    spec:
      {{- include "coord.podSpec" (list . "node") | nindent 6 }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- if not .Values.affinity }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
            - weight: 100
              podAffinityTerm:
                topologyKey: {{ . }}
                labelSelector:
                  matchLabels: {{- include "coord.selector" (list $ "node") | nindent 20 }}
            {{- end }}
      {{- end }}
      {{- if $tls }}
      initContainers:
        - {{ include "coord.tlsCopier" (list . "once") | indent 10 | trim }}
      {{- end }}
      containers:
        - name: coord
          image: {{ include "coord.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- if .Values.maintenance }}
          args: [sleep, infinity]
          {{- else }}
          # A pod cannot tell a new volume from a lost one, so every empty volume gets the permission
          # to found the cluster. That happens only if the volumes of all nodes are empty.
          args:
            - sh
            - -c
            - |
              [ -e "$0/IDENTITY" ] || coord bootstrap --data-dir "$0" >/dev/null
              exec coord serve --config /etc/coord/config/coord.toml
            - {{ (.Values.config | default dict).data_dir | default "/var/lib/coord/data" | quote }}
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          # Independent of the leader: restarts do not help a cluster that has lost its quorum.
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          {{- end }}
          env:
            - name: COORD_NODE_ID
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            {{- if $tls }}
            - name: COORD_TLS_DIR
              value: /etc/coord/tls/$(COORD_NODE_ID)
            {{- end }}
          {{- with .Values.backup.credentialsSecret }}
          envFrom:
            - secretRef: {name: {{ . | quote }}}
          {{- end }}
          ports:
            - {name: client, containerPort: 7400}
            - {name: peer, containerPort: 7500}
            - {name: http, containerPort: 7600}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/coord}
            - {name: config, mountPath: /etc/coord/config, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- if $tls }}
            - {name: tls, mountPath: /etc/coord/tls, readOnly: true}
            {{- end }}
            {{- if .Values.backup.keySecret }}
            - {name: backup-key, mountPath: /etc/coord/backup, readOnly: true}
            {{- end }}
            {{- if .Values.backup.claimName }}
            - {name: backups, mountPath: /var/backups/coord}
            {{- end }}
            {{- include "coord.items" .Values.extraVolumeMounts | indent 12 }}
        {{- if $tls }}
        - {{ include "coord.tlsCopier" (list . "watch") | indent 10 | trim }}
        {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ include "coord.configName" . | quote }}}
        - name: tmp
          emptyDir: {}
        {{- if $tls }}
        - name: tls
          emptyDir: {medium: Memory}
        # Pods share one template, so this has all nodes' keys. The node's container must not mount it.
        # A node never tries to renew a certificate that is called tls.crt.
        - name: secrets
          projected:
            defaultMode: 288 # 0440
            sources:
              {{- range splitList " " (include "coord.nodes" .) }}
              - secret:
                  name: {{ . }}-tls
                  items:
                    - {key: ca.crt, path: {{ . }}/ca.crt}
                    - {key: {{ $prefix }}.crt, path: {{ . }}/tls.crt}
                    - {key: {{ $prefix }}.key, path: {{ . }}/tls.key}
              {{- end }}
        {{- end }}
        {{- with .Values.backup.keySecret }}
        - name: backup-key
          secret: {secretName: {{ . | quote }}, defaultMode: 288}
        {{- end }}
        {{- with .Values.backup.claimName }}
        - name: backups
          persistentVolumeClaim: {claimName: {{ . | quote }}}
        {{- end }}
        {{- include "coord.items" .Values.extraVolumes | indent 8 }}
{{- end }}
