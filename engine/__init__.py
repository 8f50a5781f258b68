"""The permission engine. It is independent of peers, sockets and storage formats."""
