# All values with their defaults. values.schema.json, which rejects unknown values, is generated from this file.
# Other settings of a node go into `config`.

# Lets the chart notice when `helm upgrade --reuse-values` replaces these defaults with older ones. Don't set it.
defaultsVersion: 1

# Name of all objects; empty combines the names of the release and the chart.
fullnameOverride: ""
# Labels of all objects and pods; never part of a selector (README.md#labels-and-annotations).
commonLabels: {}

image:
  # Repository of the image, with its registry. A published chart names the image published with it; the chart in the
  # source tree names a local build (README.md#install).
  repository: ringward
  # Tag of the image; empty means the chart's appVersion.
  tag: ""
  # Digest of the image, as sha256:…; takes precedence over the tag.
  digest: ""
  # Pull policy.
  pullPolicy: IfNotPresent
  # Secrets for pulling the image, `{name: …}` each.
  pullSecrets: []

# Number of nodes; with autoscaling, the number at the start.
replicas: 3

# Size of a node: small, medium or large sets its CPU and memory, its cache and its database connections
# (README.md#sizes). `config` takes precedence for the last two.
size: medium

# CPU and memory in place of those of the size. No size sets a CPU limit, because it would slow nodes in bursts.
resources: {}

autoscaling:
  # Add and remove nodes with the load. Needs metrics-server.
  enabled: false
  # Smallest number of nodes; at least the number of zones.
  minReplicas: 3
  # Largest number of nodes. The database must allow their connections (README.md#database-connections).
  maxReplicas: 9
  # Target CPU use in percent of the request, averaged over all nodes. The chart lowers a target that is too close to a
  # node's capacity (README.md#autoscaling).
  cpuPercent: 60
  # Target for the mean time that calls wait in a node, such as 20; needs a metrics adapter. 0 turns this metric off.
  queueWaitMilliseconds: 0
  # Target number of calls in progress per node (`ringward_concurrency_in_use`); needs a metrics adapter. 0 turns this
  # metric off.
  callsInProgress: 0
  # Seconds of low load before a node is removed, and between two removals. Other nodes must rebuild a removed node's
  # cached answers.
  scaleDownSeconds: 300

spread:
  # Whether zones must have equal numbers of nodes. ScheduleAnyway prefers it; DoNotSchedule leaves pods pending where it
  # isn't possible.
  zones: ScheduleAnyway
  # Number of zones that you run in; needs `spread.zones: DoNotSchedule`. Pods can still be scheduled after one zone is
  # lost. If more are missing, each remaining zone takes only one pod. 0 accepts any number of zones.
  minZones: 0
  # Whether nodes may share a machine: preferred (only if there is no other), required (never) or ignored.
  hosts: preferred

disruptionBudget:
  # Keep Kubernetes from removing several nodes at once, for example when machines are drained.
  enabled: true
  # Number of nodes that may be missing.
  maxUnavailable: 1

zone:
  # Where a node gets its availability zone from. `podLabel` reads the pod's label topology.kubernetes.io/zone, which
  # Kubernetes copies from the machine (by default from 1.35; in 1.33 with the feature PodTopologyLabelsAdmission).
  # `node` adds an init container that reads the machine's label, and grants it permission to do so. `value` uses
  # `zone.value`. `none` sets no zone.
  from: podLabel
  # The zone, for `from: value`.
  value: ""

cluster:
  # Let nodes share their work and their caches. Turn it off for a single node only.
  enabled: true
  # Which nodes share their work and caches: `cluster` (all nodes) or `zone` (the nodes of each zone). With `zone`, checks
  # are never forwarded to another zone, but each zone caches its own copy of the answers. `zone.from` must not be `none`.
  scope: cluster
  # Which checks a node forwards to the node that is responsible for them: only the `costly` ones, `all`, or with
  # `auto` all until it is busy (when to choose which: ../../docs/reference/scaling.md#forwarding).
  forward: costly
  # Address family that nodes use among each other: IPv4 or IPv6.
  ipFamily: IPv4
  # Secret with the key that nodes use to authenticate each other. No client may have this key.
  keySecret:
    # Name of the Secret. A cluster needs it, or `tls.peers`.
    name: ""
    # Key in the Secret.
    key: cluster-key
  membership:
    # How nodes find each other: kubernetes (DNS records of a headless service), serf (an agent beside each node), consul,
    # redis or dns.
    engine: kubernetes
    # URL for consul, redis or dns, without secrets. `$(HOST_IP)` is the machine's address:
    # consul://$(HOST_IP):8500/ringward. All forms are in ../../docs/guides/membership.md.
    address: ""
    # Secret with the whole URL, if it contains a token or password.
    addressSecret:
      # Name of the Secret; empty means none.
      name: ""
      # Key in the Secret.
      key: address
    serf:
      # Image with serf; empty means the image of the nodes, which includes it.
      image: ""
      # Timing of the gossip: lan or wan.
      profile: lan
      # Secret with the keys that encrypt the gossip, in the format of serf's keyring file: a JSON list of `serf keygen` keys.
      keyringSecret:
        # Name of the Secret. The engine serf needs it.
        name: ""
        # Key in the Secret.
        key: keyring.json
      # CPU and memory of the agent.
      resources: {requests: {cpu: 20m, memory: 32Mi}, limits: {memory: 64Mi}}

database:
  # Where data is stored: postgres, sqlite (one node with a volume) or memory (one node, lost when it stops).
  engine: postgres
  # postgres://user@host:5432/database, without a password. Empty if `writer` and `reader` are set.
  uri: ""
  # Secret with the whole URI, including the password.
  uriSecret:
    # Name of the Secret; empty means none.
    name: ""
    # Key in the Secret.
    key: uri
  # Secret with the password only, for URIs without one (PGPASSWORD). Nodes read it only when they start.
  passwordSecret:
    # Name of the Secret; empty means none.
    name: ""
    # Key in the Secret.
    key: password
  # Like `database.passwordSecret`, but mounted as a file. Changes need no restart
  # (README.md#rotating-database-passwords).
  passwordFileSecret:
    # Name of the Secret; empty means none.
    name: ""
    # Key in the Secret.
    key: password
  # Path of a file with the password or token, which a sidecar or an injector keeps current
  # (README.md#rotating-database-passwords).
  passwordFile: ""
  # Secret with the CA that signed the servers' certificates. Turns on sslmode=verify-full, unless a URI sets another mode.
  caSecret:
    # Name of the Secret; empty means none.
    name: ""
    # Key in the Secret.
    key: ca.crt
  # Like `database.caSecret`, but with the CA in a ConfigMap.
  caConfigMap:
    # Name of the ConfigMap; empty means none.
    name: ""
    # Key in the ConfigMap.
    key: ca.crt
  # Server for writes, if reads go to another one.
  writer:
    # URI, as above.
    uri: ""
    # Secret with the whole URI.
    uriSecret:
      # Name of the Secret; empty means none.
      name: ""
      # Key in the Secret.
      key: writer-uri
  # Read replica. A read goes to the writer instead if the replica lacks the snapshot that it needs.
  reader:
    # URI, as above.
    uri: ""
    # Secret with the whole URI.
    uriSecret:
      # Name of the Secret; empty means none.
      name: ""
      # Key in the Secret.
      key: reader-uri

# Volume of the sqlite engine. It is kept when the release is uninstalled.
persistence:
  # Size.
  size: 8Gi
  # Storage class; empty means the cluster's default.
  storageClass: ""
  # Access mode.
  accessMode: ReadWriteOnce
  # Name of an existing claim to use instead.
  existingClaim: ""

migrations:
  # What migrates the tables: `node` (the first node that starts) or `job` (a Job that the nodes wait for). With `node`,
  # the nodes' database user must own the tables (README.md#migrations).
  by: node
  # Secret with the URI of the tables' owner, for the job; without it the job uses the nodes' URI.
  uriSecret:
    # Name of the Secret; empty means none.
    name: ""
    # Key in the Secret.
    key: uri
  # Like `database.passwordFileSecret`, for the user of `migrations.uriSecret`.
  passwordFileSecret:
    # Name of the Secret; empty means none.
    name: ""
    # Key in the Secret.
    key: password
  # Like `database.passwordFile`, for the user of `migrations.uriSecret`.
  passwordFile: ""
  # Time limit of one attempt to migrate. The job then tries again, and nodes keep waiting.
  timeoutSeconds: 600
  # CPU and memory of the job; empty requests 50m and 96Mi, with a limit of 192Mi.
  resources: {}
  # Annotations of the Job.
  annotations: {}
  # Labels of the job's pod.
  podLabels: {}
  # Annotations of the job's pod.
  podAnnotations: {}

authn:
  # How callers authenticate: preshared (keys), oidc (tokens), or none, which lets anyone who can connect read and change
  # everything. You must choose, except for a sidecar or with `tls.public.clientCertificates` (README.md#authentication).
  method: ""
  # Secret with the preshared keys, separated by commas.
  presharedSecret:
    # Name of the Secret.
    name: ""
    # Key in the Secret.
    key: keys
  # Secret with the file of named keys that `ringward key` writes, for either method. Changes need no restart.
  keysSecret:
    # Name of the Secret; empty means none.
    name: ""
    # Key in the Secret.
    key: keys.yaml
  # The issuer of tokens. In `config.authn.oidc`, also set `roles_claim` or `roles`, and `tenants_claim` or `tenants`.
  oidc:
    # URL of the issuer.
    issuer: ""
    # Audience that tokens must name.
    audience: ""
    # Clients whose tokens may lack an audience, as access tokens of Amazon Cognito do.
    clientIds: []

rateLimit:
  # Calls per second that each node accepts from all clients together; 0 means no limit.
  perSecond: 10000
  # Secret with the URL of a Redis server, to apply the limit to all nodes together.
  redisSecret:
    # Name of the Secret; empty means a limit per node.
    name: ""
    # Key in the Secret.
    key: url

tls:
  # Encryption for clients, over gRPC and REST.
  public:
    # Turn it on.
    enabled: false
    # Secret with tls.crt and tls.key; cert-manager writes it if an issuer is set. Empty generates a name.
    secretName: ""
    # Require client certificates signed by the CA in the Secret's ca.crt.
    clientCertificates: false
    # Let cert-manager issue the certificate.
    issuer:
      # Name of the issuer; empty means that you provide the Secret.
      name: ""
      # Issuer or ClusterIssuer.
      kind: Issuer
    # Names in the certificate besides those of the Service.
    dnsNames: []
  # Encryption between nodes.
  peers:
    # Turn it on, and require certificates signed by the CA in the Secret's ca.crt. Use a CA for these nodes only.
    enabled: false
    # Secret with tls.crt, tls.key and ca.crt; empty generates a name. The certificate must be valid for
    # NAME-peers.NAMESPACE.svc.
    secretName: ""
    # Let cert-manager create a CA for these nodes, and their certificates.
    certManager: false

# Secrets that the External Secrets Operator fetches, by the names they get.
externalSecrets:
  # Name and kind (SecretStore or ClusterSecretStore) of the store.
  store: {name: "", kind: SecretStore}
  # How often they are fetched again; shorten it for a rotating password. Nodes read most secrets only when they start
  # (README.md#secrets).
  refreshInterval: 1h
  # For each Secret and each key in it, where the value is stored:
  # `ringward-database: {uri: {key: prod/ringward, property: uri}}`.
  secrets: {}

ports:
  # gRPC for clients.
  grpc: 3478
  # REST for clients.
  http: 3476
  # Calls between nodes.
  peers: 5000
  # Metrics and health, unencrypted and without authentication: for monitoring only.
  operations: 9464
  # Gossip of the serf agents.
  gossip: 7946

service:
  # ClusterIP, NodePort or LoadBalancer.
  type: ClusterIP
  # Annotations, for example for a cloud's load balancer.
  annotations: {}
  # Which controller provides the load balancer; empty means the cluster's default.
  loadBalancerClass: ""
  # Address ranges (CIDR) that may connect to the load balancer; empty means all.
  loadBalancerSourceRanges: []
  # Cluster or Local; empty means Cluster. With Local, a machine passes outside traffic only to its own pods
  # (README.md#losing-a-zone).
  externalTrafficPolicy: ""
  # PreferClose keeps connections within a zone that has nodes; empty spreads them over all nodes.
  trafficDistribution: ""
  # Also create NAME-clients, a headless service for gRPC clients that balance calls themselves
  # (README.md#balancing-grpc).
  headless: true

ingress:
  # Ingress class.
  className: ""
  # Ingress for REST; none without a host.
  http:
    # Host name.
    host: ""
    # Annotations for your controller. The chart adds one that turns off the retries of ingress-nginx (README.md#retries).
    annotations: {}
    # Secret with the host's certificate.
    tlsSecret: ""
  # Ingress for gRPC. Its controller must use HTTP/2 to the nodes.
  grpc:
    # Host name; different from that of REST.
    host: ""
    # Annotations for your controller, such as nginx.ingress.kubernetes.io/backend-protocol: GRPC.
    annotations: {}
    # Secret with the host's certificate.
    tlsSecret: ""

# Routes of the Gateway API.
gateway:
  # Gateways to attach to, `{name: …, namespace: …, sectionName: …}` each.
  parentRefs: []
  # `gke` for a gateway class of GKE, which refuses the default routes; empty for any other (README.md#gke).
  provider: ""
  # Host names of REST; empty means no HTTPRoute.
  httpHostnames: []
  # Host names of gRPC, different from those of REST; empty means no route for gRPC.
  grpcHostnames: []
  # Kind of the route for gRPC: GRPCRoute or HTTPRoute. Empty means HTTPRoute with `tls.public` or the provider `gke`,
  # else GRPCRoute (README.md#gateway).
  grpcRouteKind: ""
  # Request timeout of HTTPRoutes for long streams such as Watch; 0s means none. Empty leaves it to the gateway
  # (README.md#long-streams).
  streamTimeout: 0s
  # How the gateway verifies the nodes, with `tls.public`. By default it trusts the ca.crt in the Secret of `tls.public`.
  backendTLS:
    # Create a BackendTLSPolicy. Turn it off if you provide your own.
    enabled: true
    # Name that the nodes' certificate must have; empty means NAME.NAMESPACE.svc.
    hostname: ""
    # ConfigMap with the CA as ca.crt, for gateways that take no Secret.
    caConfigMap: ""
    # Trust the public CAs instead.
    systemCAs: false

networkPolicy:
  # Restrict who may connect: only nodes to the peer port, only monitoring to the operations port.
  enabled: true
  # Clients that may connect (NetworkPolicyPeer each); empty means all.
  clients: []
  # Where metrics may be read from.
  monitoring:
    - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}
  # What may reach the peer port besides the nodes, such as Consul servers that check it.
  peers: []
  egress:
    # Restrict outgoing connections to the nodes, DNS and the rules below.
    restricted: false
    # Other destinations: the database, Redis, an identity provider, collectors (NetworkPolicyEgressRule each).
    rules: []

serviceAccount:
  # Create a service account. It has no rights, except with `zone.from: node`.
  create: true
  # Its name; empty generates one.
  name: ""
  # Annotations, for example for a cloud role.
  annotations: {}

shutdown:
  # Seconds for which a stopping node still answers, so that load balancers can remove its address. Raise it for one with
  # a deregistration delay. The pod's grace period is 25 s longer.
  drainSeconds: 15

startup:
  # Seconds that a node may take to start, including waits for the database and long migrations.
  seconds: 180

monitoring:
  serviceMonitor:
    # Let the Prometheus Operator scrape the nodes and the sync workers.
    enabled: false
    # Labels that your Prometheus selects.
    labels: {}
    # Scrape interval.
    interval: 15s
  rules:
    # Create a PrometheusRule from files/alerts.yaml.
    enabled: false
    # Labels that your Prometheus selects.
    labels: {}
    # Address of the runbook, the start of each alert's runbook_url, such as
    # https://git.example.com/ringward/docs/reference/alerts.md.
    runbook: docs/reference/alerts.md
  dashboards:
    # Create ConfigMaps from files/dashboards for Grafana's sidecar.
    enabled: false
    # Labels that the sidecar selects.
    labels: {grafana_dashboard: "1"}
    # Annotations, such as grafana_folder.
    annotations: {}

log:
  # debug, info, warn or error.
  level: info
  # json or text.
  output: json

# Any other settings, in the keys of the configuration file. Unknown keys are rejected, and so are secrets
# (see secretEnv) and settings that the values above control.
config: {}

# Secret settings that have no chart value of their own. Each entry sets an environment variable from a Secret:
# `RINGWARD_TRACER_HEADERS: {name: …, key: …}`.
secretEnv: {}

sidecar:
  # Run nodes as sidecars in an application's pods. The chart then creates only the objects that they share, and no
  # Deployment (README.md#sidecar).
  enabled: false
  # Take the application's whole pod out of its Services while the sidecar is not ready. With false, the pod keeps its
  # traffic, and the application must handle failed checks (README.md#readiness-of-a-sidecar).
  readinessProbe: true

# Workers that keep Ringward in step with an application's PostgreSQL tables (README.md#sync).
sync:
  # Run `ringward sync` in a Deployment of its own.
  enabled: false
  # Text of the tables file, as from `--set-file sync.tables=sync.yaml`. It is not a mapping, from which Helm could drop
  # a condition such as `revoked_at: null`.
  tables: ""
  # Tenant to write to; empty means t1, or the tenant column of the tables file.
  tenant: ""
  # Number of workers. Each holds 5 connections to the application's database.
  replicas: 2
  # Time between two comparisons of Ringward with the tables.
  compareEvery: 10m
  # The tables hold only a part of the tenant's entities (`--shard`).
  shard: false
  # Secret with the URI of the application's database, including the password.
  uriSecret:
    # Name of the Secret.
    name: ""
    # Key in the Secret.
    key: uri
  # Secret with one API key that has the roles `read` and `write-data`.
  keySecret:
    # Name of the Secret. Needed if callers authenticate with keys or tokens.
    name: ""
    # Key in the Secret.
    key: key
  install:
    # Run `ringward sync install` in an init container of each worker. Turn it off if your migrations run that command.
    enabled: true
    # Secret with the URI of the tables' owner; without it the init container uses `sync.uriSecret`.
    uriSecret:
      # Name of the Secret; empty means none.
      name: ""
      # Key in the Secret.
      key: uri
  # How workers connect to nodes with `tls.public`. By default they trust the ca.crt in the Secret of `tls.public`.
  tls:
    # Name that the nodes' certificate must have; empty means NAME.NAMESPACE.svc.
    hostname: ""
    # Trust the public CAs instead.
    systemCAs: false
    # Secret with the workers' tls.crt and tls.key. Needed with `tls.public.clientCertificates`.
    secretName: ""
  # Destinations besides the nodes and DNS: the application's database (NetworkPolicyEgressRule each). Needed with
  # `networkPolicy.egress.restricted`.
  egressRules: []
  # CPU and memory of a worker; empty requests 100m and 128Mi, with a limit of 512Mi.
  resources: {}
  # Labels of the workers' pods.
  podLabels: {}
  # Annotations of the workers' pods.
  podAnnotations: {}
  # Native sidecars for the workers' pods, such as a database proxy (Container each).
  extraSidecars: []
  # More volumes for the workers' pods, such as one with the database's CA (Volume each).
  extraVolumes: []
  # Their mounts in the worker and the init container (VolumeMount each).
  extraVolumeMounts: []
  # Environment variables for the same containers, such as PGSSLROOTCERT (EnvVar each).
  extraEnv: []

# Native sidecars for the pods of nodes and migrations (Container each; README.md#extra-containers).
extraSidecars: []
# Init containers for the same pods. They run after those sidecars have started, and before the chart's own.
extraInitContainers: []
# Ordinary containers for the pods of nodes only.
extraContainers: []
# More volumes for the pods of nodes and migrations (Volume each).
extraVolumes: []
# Their mounts in the containers that run Ringward (VolumeMount each).
extraVolumeMounts: []
# Folders of those containers that the chart cannot see, because a webhook mounts them or your own image has them, such
# as /vault/secrets. The chart accepts paths in them (README.md#files).
injectedFolders: []
# Environment variables for the containers that run Ringward (EnvVar each; README.md#environment-variables).
extraEnv: []
# ConfigMaps and Secrets whose keys become variables of the same containers (EnvFromSource each).
envFrom: []
# Labels of the Deployment.
deploymentLabels: {}
# Annotations of the Deployment.
deploymentAnnotations: {}
# Labels of the nodes' pods.
podLabels: {}
# Annotations of the nodes' pods.
podAnnotations: {}
# Affinity of the nodes' pods, to which `spread.hosts` adds its term. `nodeAffinity` also applies to the pods of
# migrations, sync workers and `helm test`.
affinity: {}
# Labels of the machines to run on.
nodeSelector: {}
# Taints to tolerate.
tolerations: []
# Priority class of the pods.
priorityClassName: ""
# User and group of the process; null leaves them to the cluster, as OpenShift requires.
runAsUser: 10001

test:
  # Tenant that `helm test` creates, writes to and deletes. The test only checks health if this is empty, or if callers
  # authenticate with OIDC or only with named keys.
  tenant: helm-test
  # Labels of the pod of `helm test`.
  podLabels: {}
  # Annotations of that pod.
  podAnnotations: {}
