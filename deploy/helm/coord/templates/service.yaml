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
