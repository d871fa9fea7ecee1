{{- if .Values.web.enabled }}
{{- $web := .Values.web }}
{{- $tls := ne .Values.tls.mode "none" }}
{{- /* Values that are reused from an earlier chart lack this key. */}}
{{- $oidc := $web.oidc | default dict }}
{{- if and $oidc.enabled (not (and $tls .Values.config.jwt_issuer .Values.config.jwt_audience)) }}
{{- fail "web.oidc.enabled needs TLS, the provider's URL in config.jwt_issuer, and the client ID in config.jwt_audience" }}
{{- end }}
{{- $name := printf "%s-web" .Release.Name }}
{{- $scheme := ternary "HTTPS" "HTTP" (ne $web.tlsSecret "") }}
{{- $service := printf "%s.%s" $name .Release.Namespace }}
{{- $hosts := list $name $service (printf "%s.svc" $service) (printf "%s.svc.%s" $service .Values.clusterDomain) }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "coord.selector" (list . "web") | nindent 4 }}
spec:
  selector: {{- include "coord.selector" (list . "web") | nindent 4 }}
  ports:
    - {name: web, port: 7700}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "coord.selector" (list . "web") | nindent 4 }}
spec:
  replicas: {{ $web.replicas }}
  selector:
    matchLabels: {{- include "coord.selector" (list . "web") | nindent 6 }}
  template:
    metadata:
      labels: {{- include "coord.podLabels" (list . "web") | nindent 8 }}
      {{- with $web.podAnnotations }}
      annotations: {{- include "coord.strings" . | indent 8 }}
      {{- end }}
    spec:
      {{- include "coord.podSpec" (list . "web") | nindent 6 }}
      containers:
        - name: web
          image: {{ include "coord.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - coord
            - web
            - --listen={{ include "coord.anyHost" . }}:7700
            - --log-format=json
            - {{ ternary "--ca=/etc/coord-web/ca.crt" "--insecure" $tls }}
            {{- if $web.tlsSecret }}
            - --tls-cert=/etc/coord-web/tls.crt
            - --tls-key=/etc/coord-web/tls.key
            {{- end }}
            {{- if $web.credentialsSecret }}
            - --credentials=/etc/coord-web/credentials
            {{- end }}
            {{- if $oidc.enabled }}
            - {{ printf "--oidc-issuer=%s" .Values.config.jwt_issuer | quote }}
            - {{ printf "--oidc-client-id=%s" .Values.config.jwt_audience | quote }}
            {{- if $oidc.existingSecret }}
            - --oidc-client-secret-file=/etc/coord-web/oidc-client-secret
            {{- end }}
            {{- end }}
            {{- range concat $hosts $web.hosts }}
            - {{ printf "--allow-host=%s" . | quote }}
            {{- end }}
            {{- range $web.args }}
            - {{ . | quote }}
            {{- end }}
          env:
            - {name: COORD_ENDPOINTS, value: {{ include "coord.endpoints" . | quote }}}
          ports:
            - {name: web, containerPort: 7700}
          # Independent of the nodes, so that callers get an error that explains an outage.
          readinessProbe:
            httpGet: {path: /healthz, port: web, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
          livenessProbe:
            httpGet: {path: /healthz, port: web, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources: {{- toYaml $web.resources | nindent 12 }}
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            {{- if or $tls $web.tlsSecret }}
            - {name: tls, mountPath: /etc/coord-web, readOnly: true}
            {{- end }}
            {{- include "coord.items" $web.extraVolumeMounts | indent 12 }}
      volumes:
        - name: tmp
          emptyDir: {}
        {{- if or $tls $web.tlsSecret }}
        - name: tls
          projected:
            defaultMode: 288 # 0440
            sources:
              {{- if $tls }}
              # Only the CA certificate: the pod must not get the node's key.
              - secret:
                  name: {{ .Release.Name }}-0-tls
                  items: [{key: ca.crt, path: ca.crt}]
              {{- end }}
              {{- with $web.tlsSecret }}
              - secret:
                  name: {{ . | quote }}
                  items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
              {{- end }}
              {{- with $web.credentialsSecret }}
              - secret:
                  name: {{ . | quote }}
                  items: [{key: credentials, path: credentials}]
              {{- end }}
              {{- if and $oidc.enabled $oidc.existingSecret }}
              - secret:
                  name: {{ $oidc.existingSecret | quote }}
                  items: [{key: client-secret, path: oidc-client-secret}]
              {{- end }}
        {{- end }}
        {{- include "coord.items" $web.extraVolumes | indent 8 }}
{{- end }}
