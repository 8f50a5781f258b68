# A complete configuration for production, for all nodes of one machine. See docs/guides/systemd.md.
#
# Fill in the addresses: this-machine, machine-1 to machine-3, and db.example.com. This file has no secret.
# A port here is that of the first node. The second node adds 1 to it, and so on.

server:
  instances: 4 # one for each core
  memory_limit: 80% # of the machine, for all its nodes together; lower it if other programs run there
  host: this-machine
  name_override: ringward.internal # the name in the nodes' certificate
  drain_delay: 5s # a stopping node serves for this long, so that the load balancer notices first
  grpc:
    port: 3501
    tls: {enabled: true, cert: /etc/ringward/secrets/tls.crt, key: /etc/ringward/secrets/tls.key}
  http:
    port: 3601
    tls: {enabled: true, cert: /etc/ringward/secrets/tls.crt, key: /etc/ringward/secrets/tls.key}

# Callers need a key. Price: you distribute and rotate the keys, and copy this file of their digests to each machine.
authn:
  enabled: true
  method: preshared
  keys_file: /etc/ringward/keys.yaml

database:
  uri: postgres://ringward@db.example.com/ringward?sslmode=verify-full&sslrootcert=/etc/ringward/database-ca.crt
  password_file: /etc/ringward/secrets/database-password
  # For all nodes of this machine together. Each node can open 6 more, so 3 machines with 4 nodes need up to 144.
  max_connections: 24
  # Deleted and replaced data is removed after 30 days.
  # Price: the past beyond that is DESTROYED, also in an existing database. --as-of and Explain can no longer read it.
  garbage_collection: {enabled: true, window: 720h}
  # The record of who changed what is kept for a year.
  # Price: 1.4 kB of disk for each revoked relationship. Older changes cannot be undone.
  history: {retention: 8760h}

service:
  # While the database is unreachable, nodes answer from memory. Remove this line if a check must fail instead.
  # Price: a node that cannot reach the database can MISS REVOCATIONS for two minutes. Writes are slower.
  max_outage_staleness: 2m
  # A starting node loads its tenants, so that it has them in an outage.
  # Price: more memory in use, and up to a minute until a node is ready.
  preload: ["*"]

distributed:
  enabled: true
  # Each node starts a serf agent, and finds the other nodes by gossip.
  address: "serf://127.0.0.1:7301?agent=start&bind=this-machine:7901&key_file=/etc/ringward/secrets/gossip-key\
    &join=machine-1:7901,machine-2:7901,machine-3:7901"
  port: 5001
  # A tenant's copies never all lie in one zone, and each machine is a zone. If you use several real zones, name each:
  # zone: eu-west-1a
  cluster_key_file: /etc/ringward/secrets/cluster-key
  tls:
    enabled: true
    cert: /etc/ringward/secrets/tls.crt
    key: /etc/ringward/secrets/tls.key
    client_ca: /etc/ringward/ca.crt

# The decision log keeps each check that took a second or more, and no other.
# Price: a table in the database has the ids and the context of those checks for 30 days.
decisions:
  enabled: true
  sink: postgres
  keep_slow: true
  sample_allowed: 0
  sample_denied: 0

logger:
  output: json

metrics:
  enabled: true
  port: 9501

# The read lease is stored in the database. If that is in another zone, run `ringward lease set 50ms` once.
# Price: each write takes 50 ms longer.

# If you have a collector for traces, add this. Price: most calls have no trace.
# tracer: {enabled: true, exporter: otlp, endpoint: collector.example.com:4318, sample_ratio: 0.01, busy_limit: 100}
