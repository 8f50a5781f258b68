"""Serves a gRPC handler that stands in for a node."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import grpc


@contextmanager
def serving(handler):
    """Yields the address of a server that passes every call to the handler."""
    with ThreadPoolExecutor(2) as threads:
        server = grpc.server(threads, [handler])
        address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
        server.start()
        yield address
        server.stop(0).wait()
