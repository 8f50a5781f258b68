"""Serves HTTP/1.1 in the node's event loop, for REST and for the operators' ports.

The server is our own, on httptools, and can answer a request without an asyncio task (docs/adr/0038).

    server.py       the server and its limits; listener.py accepts connections
    connection.py   passes on the requests of one connection, which parser.py parses
    request.py      one request and its response
    asgi.py         runs Starlette on the server

Start at server.py.
"""
