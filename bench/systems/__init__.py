"""Starts the systems that the benchmark measures, loads their data, and encodes their requests.

A *peer* is a product that Ringward is compared with. Each system runs for the length of a context, and loading a
dataset into it returns an endpoint, so the runner treats all systems alike. Start at system.py, which defines these
interfaces and runs programs. choice.py turns the options into a list of systems.

    ringward.py          one node or a cluster, of this build or of the baseline
    import_command.py    its ``ringward import``
    running_cluster.py   a cluster that already runs, in a temporary tenant
    permify.py           Permify, and the encoding of its API, which Ringward's systems use too
    spicedb.py           SpiceDB, the translation of schemas for it, and its bulk import
    openfga.py           OpenFGA, and the translation of schemas for it; openfga_grpc.py has its gRPC messages
    connections.py       gRPC and HTTP clients for encoded requests
    shared_server.py     the PostgreSQL server of a run, local or distant
    distant_database.py  PostgreSQL with network latency and a standby; delay_proxy.py adds the latency
"""
