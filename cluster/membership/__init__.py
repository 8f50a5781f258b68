"""Finds the other nodes of the cluster, and keeps this node's ring up to date.

A membership backend only lists candidates. A node becomes a member when it answers a probe, belongs to this cluster,
and says that it serves. While the backend is unreachable, timeouts remove no member
(docs/adr/0009-ring-and-membership.md). Start at base.py, then read member_table.py.

    base.py, backends.py                 the interface of backends, and the choice of one by URL
    member_table.py, node_record.py      decides who is a member, without I/O, from a record for each address
    absences.py                          tells lost nodes from those that left or were replaced, for operators
    member_tracker.py                    follows the backend, probes nodes, and publishes rings
    static.py, dns.py, redis.py          one backend each
    consul.py, consul_agent.py           the Consul backend, and its HTTP client
    serf.py, serf_agent.py, serf_rpc.py  the gossip backend, its agent process, and its RPC client
"""
