"""Routes each check to the node that owns it, so that the cluster evaluates and caches it once.

The *called node* is the one that received a call from the client. If the owner fails, the called node answers. Nodes
send each other no invalidations: each one reads the database to learn whether its memory is current. Start at
invoker/invoker.py. A single node needs only invoker/, tenants/ and watch/.

    invoker/     answers requests: resolves their state, routes them, caches and evaluates
    tenants/     holds the tenants in memory, and follows the database
    hashring/    finds the owner of a key
    membership/  finds the other nodes; member.py describes one
    peers/       calls the other nodes, and answers their calls
    watch/       shares the commits of a tenant among its watchers

service_url.py parses the URLs of external services, redis_server.py and redis_slot.py connect to Redis, and
task_group.py has helpers for asyncio tasks.
"""
