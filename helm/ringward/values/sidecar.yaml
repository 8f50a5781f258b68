# Nodes beside an application: the values of the subchart, so that in the application's own values they stand below
# `ringward:`. A check then leaves the pod only if another pod owns it and it is not near already.
# Without `authn`, gRPC and REST listen on loopback, so only the pod's own containers can call them.
sidecar: {enabled: true}
size: small

database:
  uriSecret: {name: ringward-database}

cluster:
  keySecret: {name: ringward-cluster}

config:
  database: {max_connections: 4} # times the pods
