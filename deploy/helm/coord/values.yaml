# See docs/operations/kubernetes.md. The nodes are named RELEASE-0, RELEASE-1 and so on.

image:
  # Required. Build it from deploy/Containerfile.
  repository: ""
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# To change this on a running cluster, also run `coord member add` or `coord member remove`.
replicas: 3
# Must match `coord init --cluster-id`.
clusterId: coord
clusterDomain: cluster.local
# Listen on IPv6 addresses, for clusters whose pods have them as their primary ones.
ipv6: false

# Required with TLS: admin_token_hash from any coord.toml that `coord init` wrote.
adminTokenHash: ""
tls:
  # secrets: you create a Secret NODE-tls from each node's tls directory.
  # cert-manager: the chart requests these Secrets from issuerRef.
  # none: no TLS and no authentication. Every pod that can connect has full access.
  mode: secrets
  issuerRef:
    name: ""
    kind: Issuer
  # With cert-manager: further names for every node's certificate, such as that of clientService.
  extraDnsNames: []

# The Service RELEASE-client, on port 7400.
clientService:
  # LoadBalancer or NodePort admits clients from outside the Kubernetes cluster.
  type: ClusterIP
  # For example, your provider's annotation for an internal load balancer.
  annotations: {}
  loadBalancerSourceRanges: []
  # Local keeps the clients' addresses, so that networkPolicy.clients can match them.
  externalTrafficPolicy: ""

# Node settings, which override the chart's. See docs/reference/configuration.md.
config: {}

# To change these on a running cluster, see "Grow the disks" in the guide.
storage:
  size: 20Gi
  # Defaults to the cluster's default class. Choose an SSD.
  className: ""

backup:
  # An s3:// URL, or a directory under /var/backups/coord. Empty means no scheduled backups.
  # To turn them off later, also set config.backup_disabled.
  destination: ""
  intervalMs: 3600000
  keep: 24
  # A Secret with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and any other AWS_* variables.
  credentialsSecret: ""
  # A Secret whose entry `key` encrypts the backups. To stop encrypting later, also set
  # config.backup_unencrypted.
  keySecret: ""
  # A ReadWriteMany claim, which every node mounts at /var/backups/coord.
  claimName: ""

# Keeps the pods and their volumes, but runs no nodes. For restores and recovery.
maintenance: false
# RollingUpdate: an upgrade restarts the nodes one at a time, and is refused if that would lose the quorum.
# OnDelete: a node is updated only when you delete its pod. For upgrades that repair an unready pod.
updateStrategy: RollingUpdate

# The default state quota is a third of the memory limit.
resources:
  requests: {cpu: "1", memory: 2Gi}
  limits: {memory: 2Gi}
terminationGracePeriodSeconds: 30

# These apply to the nodes' pods. `worker` and `web` take the same settings for their own pods.
# An existing service account, for example one with access to the backup bucket.
serviceAccountName: ""
# Only for programs that call the Kubernetes API. Cloud credentials do not need it.
automountServiceAccountToken: false
podLabels: {}
podAnnotations: {}
# By default, the scheduler prefers to place the nodes on different machines and zones.
affinity: {}
# A constraint without a labelSelector counts the pods of the same component.
topologySpreadConstraints: []
nodeSelector: {}
tolerations: []
runtimeClassName: ""
priorityClassName: ""
extraVolumes: []
extraVolumeMounts: []

# These two apply to all pods. On OpenShift, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

worker:
  enabled: false
  # Required: an image built FROM the node image, with your agent in its working directory.
  image: ""
  module: agent.py
  replicas: 2
  # Ignores `replicas`, and leaves the number of pods to an autoscaler.
  autoscaled: false
  # Concurrent tasks per pod, or auto to follow its load.
  slots: 8
  # How long running tasks may take to finish when a pod stops.
  drainSeconds: 30
  # Restarts a worker that needs over 30 minutes to start, or does not respond for 5 minutes.
  probes: true
  # Required with TLS: a Secret whose entry `credentials` is from `coord token create --out`.
  credentialsSecret: ""
  # A Secret whose entry `release.key` is the file from `coord init`. Without it, workers need
  # COORD_RELEASE_KEY in `env` or `envFrom`, or --no-pin-releases in `args`.
  releaseKeySecret: ""
  # Replaces HOME with a writable copy, which npm and uv need for their caches.
  writableHome: true
  # Further options of `agentnode run`, such as --log-level=debug.
  args: []
  env: []
  envFrom: []
  # With workspaces, also request ephemeral-storage: 1Gi for each slot, and some for caches.
  resources:
    requests: {cpu: 250m, memory: 256Mi}
  # The nodes' other pod settings, from serviceAccountName to extraVolumeMounts, also work here.
  nodeSelector: {}
  tolerations: []

# `coord web`: the dashboard and the HTTP API, as the Service RELEASE-web on port 7700.
web:
  enabled: false
  replicas: 2
  # Host names to accept in addition to those of the Service, such as that of your Ingress.
  hosts: []
  # A Secret of type kubernetes.io/tls. Without it, tokens travel over plain HTTP.
  tlsSecret: ""
  # Only with config.client_certificates: a Secret whose entry `credentials` has a client certificate.
  credentialsSecret: ""
  # Logs people in through the provider in config.jwt_issuer, with config.jwt_audience as the client ID.
  # See docs/operations/login.md.
  oidc:
    enabled: false
    # A Secret whose entry `client-secret` has the client secret. A public client needs none.
    existingSecret: ""
  # Further options of `coord web`, such as --read-only.
  args: []
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  # The nodes' other pod settings, from serviceAccountName to extraVolumeMounts, also work here.
  nodeSelector: {}
  tolerations: []

# Has the Prometheus Operator scrape nodes and workers. See docs/operations/monitoring.md.
podMonitor:
  enabled: false
  interval: 15s
  # The labels by which your Prometheus selects PodMonitors.
  labels: {}

networkPolicy:
  # Admits only this release's pods and the sources below, each a `from` list of a NetworkPolicy.
  enabled: false
  # To the nodes' client port.
  clients: []
  # To the metrics of nodes and workers.
  monitoring: []
  # To `coord web`.
  web: []
