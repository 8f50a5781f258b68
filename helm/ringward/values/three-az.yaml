# Three availability zones, two nodes in each at least, closed and watched: what production looks like. Beside the names
# of your own that stand here it takes PostgreSQL with failover, cert-manager, the External Secrets Operator, the
# Prometheus Operator with an adapter for custom metrics, Grafana with its sidecar, and a Gateway (API 1.4).
replicas: 6
size: medium

autoscaling:
  enabled: true
  minReplicas: 6
  maxReplicas: 12
  callsInProgress: 200

config:
  server: {max_connection_age: 1m} # gRPC clients find an added node only when they reconnect

spread:
  zones: DoNotSchedule
  minZones: 3
  hosts: preferred # with required, two zones need a machine for each pod while the third is lost

# Replace the pods of a lost machine after 30 s; the default is 300 s.
tolerations:
  - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 30}
  - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 30}

zone: {from: node} # from Kubernetes 1.35 on leave this out: pods carry the label, and nobody reads machines

cluster:
  scope: zone
  keySecret: {name: ringward}

database:
  uriSecret: {name: ringward}

migrations:
  by: job
  uriSecret: {name: ringward, key: owner-uri}

authn:
  method: preshared
  presharedSecret: {name: ringward}

tls:
  public:
    enabled: true
    issuer: {name: internal, kind: ClusterIssuer}
    dnsNames: [ringward.example.com, ringward-grpc.example.com]
  peers:
    enabled: true
    certManager: true

externalSecrets:
  store: {name: production, kind: ClusterSecretStore}
  secrets:
    ringward:
      cluster-key: {key: production/ringward, property: cluster-key}
      keys: {key: production/ringward, property: preshared-keys}
      owner-uri: {key: production/ringward, property: database-owner-uri}
      uri: {key: production/ringward, property: database-uri}

service:
  trafficDistribution: PreferClose

gateway:
  parentRefs: [{name: public, namespace: gateways}]
  httpHostnames: [ringward.example.com]
  grpcHostnames: [ringward-grpc.example.com]

networkPolicy:
  clients:
    - namespaceSelector: {matchLabels: {ringward/client: "true"}}
    - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: gateways}}
  egress:
    restricted: true
    rules:
      - to: [{ipBlock: {cidr: 10.0.0.0/16}}]
        ports: [{port: 5432}]

monitoring:
  serviceMonitor: {enabled: true}
  rules: {enabled: true}
  dashboards: {enabled: true}
