{{- if .Values.worker.enabled }}
{{- $worker := .Values.worker }}
{{- $tls := ne .Values.tls.mode "none" }}
{{- $home := dig "writableHome" true $worker }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-worker
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "coord.selector" (list . "worker") | nindent 4 }}
spec:
  {{- if not (or $worker.autoscaled (kindIs "invalid" $worker.replicas)) }}
  replicas: {{ $worker.replicas }}
  {{- end }}
  # Stops a rollout whose workers crash soon after they connect.
  minReadySeconds: 15
  selector:
    matchLabels: {{- include "coord.selector" (list . "worker") | nindent 6 }}
  template:
    metadata:
      labels: {{- include "coord.podLabels" (list . "worker") | nindent 8 }}
      {{- with $worker.podAnnotations }}
      annotations: {{- include "coord.strings" . | indent 8 }}
      {{- end }}
    spec:
      {{- include "coord.podSpec" (list . "worker") | nindent 6 }}
      terminationGracePeriodSeconds: {{ add $worker.drainSeconds 15 }}
      {{- if $home }}
      initContainers:
        # The volume hides the image's HOME, so it starts as a copy of the readable files there.
        - name: home
          image: {{ $worker.image | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [sh, -c, "cp -R /var/lib/coord/. /mnt/home || true"]
          resources: {{- toYaml $worker.resources | nindent 12 }}
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          volumeMounts:
            - {name: home, mountPath: /mnt/home}
      {{- end }}
      containers:
        - name: worker
          image: {{ required "worker.image is required with worker.enabled" $worker.image | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - agentnode
            - run
            - {{ $worker.module | quote }}
            - --slots={{ $worker.slots }}
            - --drain-timeout-ms={{ mul $worker.drainSeconds 1000 }}
            - --log-format=json
            - --metrics-listen={{ include "coord.anyHost" . }}:7800
            {{- range $worker.args }}
            - {{ . | quote }}
            {{- end }}
          env:
            - {name: COORD_ENDPOINTS, value: {{ include "coord.endpoints" . | quote }}}
            {{- if $tls }}
            - {name: COORD_CREDENTIALS, value: /etc/coord-worker/credentials}
            {{- end }}
            {{- /* Never generated, because `helm template` would change it at every deploy. */}}
            {{- with $worker.releaseKeySecret }}
            - name: COORD_RELEASE_KEY
              valueFrom:
                secretKeyRef: {name: {{ . | quote }}, key: release.key}
            {{- end }}
            {{- with $worker.env }}{{ toYaml . | nindent 12 }}{{ end }}
          envFrom: {{- toYaml $worker.envFrom | nindent 12 }}
          ports:
            - {name: metrics, containerPort: 7800}
          {{- if and (dig "probes" true $worker) (not (contains "--metrics-listen" (join " " $worker.args))) }}
          # The port opens after the agent's module is imported, which may load a model.
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 360
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          # Independent of the nodes, so that an outage does not kill running tasks.
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 15
            timeoutSeconds: 10
            failureThreshold: 20
          {{- end }}
          resources: {{- toYaml $worker.resources | nindent 12 }}
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            {{- if $home }}
            - {name: home, mountPath: /var/lib/coord}
            {{- end }}
            {{- if $tls }}
            - {name: credentials, mountPath: /etc/coord-worker, readOnly: true}
            {{- end }}
            {{- include "coord.items" $worker.extraVolumeMounts | indent 12 }}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: home
          emptyDir: {}
        {{- if $tls }}
        - name: credentials
          secret:
            secretName: {{ required "worker.credentialsSecret is required with TLS; create its file with `coord token create --out`" $worker.credentialsSecret | quote }}
            defaultMode: 288 # 0440
        {{- end }}
        {{- include "coord.items" $worker.extraVolumes | indent 8 }}
{{- end }}
