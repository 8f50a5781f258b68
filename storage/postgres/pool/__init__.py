"""Opens, pools and watches the connections to PostgreSQL.

A connection is reused only once it is in no transaction and runs no statement. A read is retried once if its connection
was lost. COMMIT is never cancelled.

    pools.py              limits how many callers use or wait for a connection, and cleans up after errors
    idle_connections.py   keeps the idle connections of a pool, and opens more
    sessions.py           opens one session with the settings that the code relies on, and detects poolers
    hosts.py              chooses its server, among several hosts and addresses
    uri_options.py        reads hosts and other options from the URI, the service file and the environment
    login.py              logs a session in, and names the cause of a refusal
    password_source.py    decides where the password comes from
    passwords.py          reads it for each new connection
    passfile.py           finds it in a passfile, as libpq does
    connection.py         one connection, and its COMMIT
    watchdog.py           closes connections that have gone silent
    stalled.py            ends the sessions of a stalled node that holds locks

Start at pools.py.
"""
