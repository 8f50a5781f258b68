# Three nodes that find each other by encrypted gossip, with a serf agent in each pod. Create the Secret first:
#
#   kubectl create secret generic ringward --from-literal=uri='postgres://ringward:PASSWORD@db.example/ringward' \
#     --from-literal=cluster-key="$(openssl rand -hex 32)" --from-literal=keyring.json="[\"$(openssl rand -base64 32)\"]"
#
# Also choose how callers authenticate (README.md, "Authentication").
replicas: 3

database:
  uriSecret: {name: ringward}

cluster:
  keySecret: {name: ringward}
  membership:
    engine: serf
    serf:
      keyringSecret: {name: ringward}
