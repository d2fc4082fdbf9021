# docs/operating/kubernetes.md describes how to install and operate a cluster.

image:
  # Required: the image that you built from deploy/Dockerfile, without its tag.
  repository: ""
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The number of nodes. Decommission a node before you lower it.
replicas: 3
# The chart refuses fewer replicas than there are, unless this names the pods that go, like [dlog-3].
removePods: []

# The first pods, this many, form a new cluster. All others join it. Don't raise this when you add
# nodes. Set it to 0 once the cluster exists, so that a pod with an empty volume always joins.
initialNodes: 3

# Pods that start from now on have their volumes and run no node, so that `dlog recover`, `dlog verify`
# and `dlog cluster backup --data-dir` can run in them. See docs/operating/kubernetes-operations.md.
maintenance: false

# Run without TLS and authentication. Anyone who can reach the pods may then do everything.
insecure: false

tls:
  # Pod N reads ca.crt, tls.crt and tls.key from the Secret PREFIX-N. The default is NAME-tls,
  # where NAME is the name of the StatefulSet.
  secretPrefix: ""
  # A Secret with tls.crt and tls.key from a CA that clients trust already. Nodes present it for the
  # host names that their own certificates lack.
  publicSecret: ""
  # A Secret whose ca.crt has the CAs of your applications' client certificates (mTLS).
  usersCaSecret: ""

# Listeners for clients outside Kubernetes. Each has the Service NAME-LISTENER for the first
# connection, and NAME-LISTENER-N for pod N. Add new ones at the end. Refused with `insecure`.
listeners: []
#  - name: external
#    port: 9094
#    # LoadBalancer, NodePort, or ClusterIP behind a proxy that passes TLS through.
#    type: LoadBalancer
#    # For each pod in order, HOST or HOST:PORT as clients reach it. With NodePort, PORT is its node port.
#    hosts: [dlog-0.example.com, dlog-1.example.com, dlog-2.example.com]
#    # Optional: SASL_PLAINTEXT or PLAINTEXT for Kafka's clients without TLS. Every listener takes TLS.
#    protocol: SASL_SSL
#    # Optional: annotations of all Services, and of single ones by `bootstrap` or a pod's name.
#    annotations: {}
#    annotationsOf: {}
#    # Also optional: bootstrapNodePort, externalTrafficPolicy, loadBalancerClass, loadBalancerSourceRanges.

# A Job gives these to `dlog apply` after each installation and upgrade; see docs/operating/apply.md.
# It uses admin.loginSecret.
apply:
  # Pass --yes: allow changes that delete records, add partitions, or cut the delays of jobs short.
  confirm: false
  # How long it waits for a healthy cluster before it tries anyway. Keep it below Helm's --timeout.
  wait: 2m
  # For example {orders: {partitions: 6, config: {retention.ms: 7d}}, events: {}}.
  topics: {}
  # For example {mailer: {topics: [orders]}}.
  queues: {}
  # For example {shop: {write: [orders], passwordSecret: {name: shop, key: password}}}.
  users: {}

admin:
  # Run a pod for the command line: kubectl exec deploy/NAME-admin -- dlog cluster health.
  # Anyone who may exec into it is an administrator of the cluster.
  enabled: true
  # The Secret with the key admin.login. The default is NAME-admin. Not used with `insecure`.
  loginSecret: ""
  # A PersistentVolumeClaim for backups, which the pod mounts at /backup.
  backupClaim: ""

sql:
  # Run `dlog sql serve` behind the Service NAME-sql: PostgreSQL's protocol on 7414, Flight on 7415.
  enabled: false
  replicas: 1
  # The Secret with the files of `dlog cert server`. The default is NAME-sql. Not used with `insecure`.
  tlsSecret: ""
  # Further flags, for example [--query-timeout=1m].
  args: []
  # Statements spill to disk beyond a quarter of the memory limit, up to `tempSize`.
  resources:
    requests: {cpu: 250m, memory: 2Gi}
    limits: {memory: 2Gi}
  tempSize: 10Gi

# Keys of dlog's configuration file for all nodes, for example {disk_reserve: 2GiB}.
settings: {}
# The same for single pods, for example {dlog-0: {rack: zone-a}}.
podSettings: {}
# More environment variables, for example [{name: RUST_LOG, value: warn}].
extraEnv: []

# Tiered storage; see docs/operating/tiering.md.
tier:
  # s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///DIR. Empty turns it off.
  url: ""
  # For an S3-compatible server.
  endpoint: ""
  # env: the keys of existingSecret. machine: the pod's identity; see serviceAccountName.
  credentials: env
  # A Secret whose keys become variables, for example AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and
  # AWS_REGION. Restart the pods after you change it.
  existingSecret: ""
  # For file:///DIR: a PersistentVolumeClaim with ReadWriteMany, which every pod mounts at DIR.
  existingClaim: ""
  # Memory for reads. It counts against resources.limits.memory. Empty means an eighth of that, up to 256MiB.
  cache: ""
  # Bytes per second and node, for uploads and for reads each.
  rate: 100MiB
  deleteDelay: 1h
# An existing ServiceAccount for the nodes, for example one that has a role in your cloud.
serviceAccountName: ""

# A NetworkPolicy closes the metrics port 7413, and leaves the nodes' other ports open to all.
networkPolicy:
  # Turn it off if you have policies of your own: Kubernetes allows what any one policy allows.
  enabled: true
  # Who may scrape, as a policy's `from`. For example:
  # [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
  metricsFrom: []

# Use "[::]" in a cluster with IPv6.
listenAddress: 0.0.0.0

# Kubernetes doesn't allow changes to these after the installation.
persistence:
  size: 20Gi
  # The default is the cluster's default class. Its volumes must honour fdatasync.
  storageClass: ""
  # A second volume for each node's journal, for example 4Gi. A new node makes at most one shard for each Gi.
  journalSize: ""
  # The default is storageClass.
  journalStorageClass: ""

# There is no CPU limit, because a throttled node sends late heartbeats and loses its leaderships.
# A node sizes its caches by the memory limit, and a new one makes at most one shard for each 512Mi.
# The page cache counts against the memory limit, so it is higher than what the process needs.
resources:
  requests:
    cpu: 500m
    memory: 1Gi
  limits:
    memory: 1Gi

antiAffinity:
  # false lets pods share a machine if there are too few, for example in a test cluster.
  required: true
  topologyKey: kubernetes.io/hostname
# Spread the pods over zones as far as the scheduler can.
spreadOverZones: true
# Take each node's rack from its pod's zone. This needs Kubernetes 1.35, and no other rack.
rackFromZone: false
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}

# These replace single keys of the security contexts of all pods, and "" removes one. By default,
# pods run as user and group 7411, and meet the Pod Security level `restricted`.
# On OpenShift: {runAsUser: "", runAsGroup: "", fsGroup: ""}.
podSecurityContext: {}
containerSecurityContext: {}

# With OnDelete you restart each pod yourself, once the cluster is healthy. RollingUpdate doesn't
# look at the cluster's health, and can take the majority away.
updateStrategy: OnDelete
# The time that a restarted node has to catch up before a rolling update stops the next one.
minReadySeconds: 30
# A node needs a few seconds to transfer its leaderships and complete the requests in flight.
terminationGracePeriodSeconds: 30
