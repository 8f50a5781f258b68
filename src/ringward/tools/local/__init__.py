"""Provides ports, child processes, PostgreSQL servers and process statistics on this machine.

The benchmark, the demo cluster and the tests use it; a node does not. The modules can be used separately.
Start at ports.py, which the PostgreSQL servers use too.

    ports.py            reserves loopback ports that no other user of this module gets, in any process
    programs.py         runs a program, waits until it listens or ends, and stops it
    postgres_server.py  runs a PostgreSQL server in a temporary folder, by default without durability
    processes.py        reads the CPU time and the memory of processes from Linux's /proc
"""
