# Keeps checks going through a failover of PostgreSQL: for up to two minutes, nodes answer from memory. Give this file
# after the one that names your database. For a sidecar, merge it into the application's values, below `ringward:`.
#
#   helm install ringward helm/ringward -f helm/ringward/values/three-az.yaml -f helm/ringward/values/failover.yaml
#
# What you give up: a node that reaches neither the database nor a peer that does can miss revocations for those two
# minutes, and allow what other nodes already deny. A sidecar has no peers. That includes changed times: such a node
# still starts a grant that you have cancelled since, and still ends a ban that you have extended. A sidecar, or a member
# that was slow or unreachable, can also miss revocations that were acknowledged just before the outage, even with a read
# lease. While the database responds within a second, answers stay exact. Each write waits until the other members have
# read it, for half a second at most.
#
# A starting node loads all tenants that fit, so it uses more memory, and takes up to a minute longer to turn ready.
#
# Writes still fail during a failover, and so do checks of data that is not in memory. Read README.md,
# "Database failovers", first.
config:
  service: {max_outage_staleness: 2m, preload: ["*"]}
