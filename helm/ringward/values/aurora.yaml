# Amazon Aurora PostgreSQL, or any other with a replica: writes and heads go to the writer, reads to the replicas as far
# as they have caught up. The Secrets of the two may be one; the cluster endpoint is the writer, cluster-ro the reader.
# Also choose how callers authenticate (README.md, "Authentication").
replicas: 3

database:
  writer:
    uriSecret: {name: ringward-aurora, key: writer-uri}
  reader:
    uriSecret: {name: ringward-aurora, key: reader-uri}

cluster:
  keySecret: {name: ringward-cluster}

config:
  database:
    # The reader's endpoint leads to other replicas as they come and go: within a minute connections follow.
    max_connection_lifetime: 60s
    connect_timeout: 3s
    garbage_collection: {enabled: true, interval: 3m, window: 24h, timeout: 5m}
