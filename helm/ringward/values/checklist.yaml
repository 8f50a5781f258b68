# Makes the choices of docs/guides/production.md, as deploy/systemd/config.yaml does for plain machines. It includes
# failover.yaml and retention.yaml, which describe their prices in full. Give it after the file that names your database:
#
#   helm install ringward helm/ringward -f helm/ringward/values/three-az.yaml -f helm/ringward/values/checklist.yaml
config:
  service:
    # While the database is unreachable, nodes answer from memory.
    # Price: a node that cannot reach the database can MISS REVOCATIONS for two minutes. Writes are slower.
    max_outage_staleness: 2m
    # A starting node loads its tenants, so that it has them in an outage.
    # Price: more memory in use, and up to a minute until a node is ready.
    preload: ["*"]
  database:
    # Deleted and replaced data is removed after 30 days.
    # Price: the past beyond that is DESTROYED, also in an existing database. --as-of and Explain can no longer read it.
    garbage_collection: {enabled: true, window: 720h}
  # The decision log keeps each check that took a second or more, and no other.
  # Price: a table in the database has the ids and the context of those checks for 30 days.
  decisions: {enabled: true, sink: postgres, keep_slow: true, sample_allowed: 0, sample_denied: 0}
