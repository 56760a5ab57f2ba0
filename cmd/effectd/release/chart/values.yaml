# See docs/operations/running.md#on-kubernetes.

# Allows a node with an empty volume to create a ledger. Set it only for the first installation,
# because a new ledger would perform every repeated request again.
createLedger: false

# Starts the pods without a node, for commands that need a stopped one, such as "effectd archive enable".
maintenance: false

# Lets the pods listen without secrets.tls. The cluster's network can then read and modify requests,
# replies and the metrics token, so set it only if that network is private or a mesh encrypts it.
allowPlaintext: false

image:
  # The registry to which you have pushed the image from cmd/effectd/release/build.
  repository: effectd
  tag: "" # defaults to the chart's appVersion
  pullSecrets: [] # [{name: SECRET}]

nats:
  # The servers of an existing NATS cluster, separated by commas. Without them, one node runs the
  # embedded server.
  url: ""
  nodes: 3
  # The ledger's entry in the Secret of keys: an nkey seed, or a .creds file in operator mode.
  credentials: ledger.nk

# The content of effectd.yaml. A change of anything but revision, limits and permit_ttl restarts the
# nodes.
settings:
  # Raise it with every change of the rules or the limits.
  revision: 1
  # s3://BUCKET/PREFIX. It is required to create a ledger.
  backup: ""
  limits:
    profile: service
    log_bytes: 4GiB

# Sets shutdown_budget. A pod gets 30 seconds more to stop.
shutdownBudgetSeconds: 600

# The content of the other configuration files. Pass each with --set-file.
rules:
  policy: "" # policy.cedar
  users: "" # users.yaml
  retired: "" # retired.yaml
  operations: {} # NAME: the content of operations/NAME.yaml

# The names of Secrets that you create.
secrets:
  # Environment variables: EFFECTD_ROOT_KEY, and the credentials for the backup.
  environment: effectd-environment
  # Mounted as keys/: the keys of the users that commands in a pod act as, the ledger's NATS
  # credentials, and metrics.token.
  keys: effectd-keys
  # The operations' secrets, by name. This Secret need not exist.
  operations: effectd-operations
  # A Secret of type kubernetes.io/tls, for all listeners. It is required without allowPlaintext.
  tls: ""

# More environment variables, such as AWS_REGION or EFFECTD_JS_DOMAIN.
env: {}

storage:
  size: 10Gi
  # A second volume holds the mark that reveals an older snapshot of the first, so never restore it. An empty
  # size omits it. Kubernetes cannot add a volume claim to an existing StatefulSet.
  marksSize: 1Gi
  className: ""

resources:
  requests: {cpu: 250m, memory: 512Mi}

serviceAccountName: ""
nodeSelector: {}
tolerations: []

# Adds a PodMonitor and a PrometheusRule for the Prometheus Operator. The Secret of keys must contain
# metrics.token.
monitoring:
  enabled: false
  labels: {} # the labels by which your Prometheus selects them
  tlsConfig: {} # the PodMonitor's tlsConfig, if secrets.tls is set
