# See docs/operating/kubernetes.md. `orbit plan --helm-values` prints the sizes for a workload.

image:
  # Build it from deploy/Dockerfile and push it to your registry.
  repository: orbitkv
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Nodes. Ignored with autoscaling.
replicaCount: 3
# Copies of each shard, and the initial number of shards. Both apply only when the cluster is created.
replicationFactor: 3
shards: 6

# Event loops of each node. It may change at any upgrade. Request a core for each, and keep `shards` at replicaCount times this or more.
workers: 1

# A node has no CPU limit, since throttling delays heartbeats.
resources:
  requests: { cpu: 1, memory: 4Gi }
  limits: { memory: 4Gi }

persistence:
  size: 50Gi
  # Empty: the default class.
  storageClass: ""

# The sections of orbit.toml, for example { monitoring: { alerts: { disk_usage_threshold: 75% } } }.
config: {}

auth:
  # A Secret with the keys `password`, `cluster-secret` and, for the chart's own etcd, `etcd-password`. Empty: the chart creates one with random values.
  existingSecret: ""
# A Secret whose keys become variables (S3 credentials, ORBIT_BACKUP_KEY, ORBIT_CLUSTER_COORDINATOR_PASSWORD).
envSecret: ""
# Further variables of the nodes, in Kubernetes' own form.
extraEnv: []
# A Secret whose keys become files in /etc/orbit/secrets (certificates).
filesSecret: ""
# A ConfigMap whose keys become files in /etc/orbit/files (actor modules, orders.toml).
filesConfigMap: ""
# Further volumes of the nodes, in Kubernetes' own form.
extraVolumes: []
extraVolumeMounts: []

# The user of all pods. Set each field to null where the platform assigns it, as OpenShift does.
user: { runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000 }

service:
  type: ClusterIP
  annotations: {}
serviceAccount:
  annotations: {}

etcd:
  # Client URLs of an existing etcd. Empty: the chart runs its own, which requires a password of clients and a certificate of peers.
  endpoints: []
  image: quay.io/coreos/etcd:v3.5.21
  # Fixed at installation.
  members: 3
  # At least 2Gi: etcd's quota is 1 GiB, and its log needs room too. It compacts its history every hour.
  size: 2Gi
  storageClass: ""
  resources:
    requests: { cpu: 100m, memory: 256Mi }
    limits: { memory: 512Mi }

zones:
  # The node label that separates replicas. Reading it takes a ClusterRole. Without it, machines separate them.
  label: topology.kubernetes.io/zone
  # DoNotSchedule requires the label on every machine.
  whenUnsatisfiable: ScheduleAnyway

rollingUpdate:
  # Only pods from this ordinal up are updated.
  partition: 0
  # Time for a restarted node to catch up before the next one stops.
  minReadySeconds: 30

# How long a pod may take to move its replicas away on scale-in. Restarts do not wait for this.
drainSeconds: 3600
# How long a pod may take to start. One that is still opening its data after 600 seconds may go on while it makes progress.
startupSeconds: 1800

autoscaling:
  enabled: false
  minReplicas: 3
  maxReplicas: 6
  cpuPercent: 70

networkPolicy:
  enabled: true
  # NetworkPolicy peers that may reach the client ports, and the metrics port.
  clients: [{ podSelector: {} }]
  scrapers: [{ namespaceSelector: {} }]
  # TCP ports that nodes may reach anywhere: the Kubernetes API and S3.
  egressPorts: [443, 6443]

backup:
  # An s3://, gs:// or azure:// URL. Empty: no backups.
  target: ""
  schedule: 0 2 * * *
  # The user as which the job logs in, with the chart's password. Empty: default.
  user: ""
  # With config.redis.tls_only: the job's CA and client certificate. Empty: the files that the nodes use.
  tls: { caFile: "", certFile: "", keyFile: "" }

# Creates the cluster from a backup. It is ignored once the cluster exists.
restore:
  from: ""
  # As --at, --store and --take-over of `orbit restore`.
  at: ""
  store: ""
  takeOver: false

monitoring:
  # These two need the Prometheus Operator.
  serviceMonitor: false
  rules: false
  # A ConfigMap for Grafana's dashboard sidecar.
  dashboard: false
  interval: 15s
  # Added to all three, for the selectors of your Prometheus.
  labels: {}

# For every resource and pod, and for the nodes' pods.
commonLabels: {}
podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
# For the nodes' pods. It is merged over the chart's preference for one node on each machine.
affinity: {}
priorityClassName: ""
