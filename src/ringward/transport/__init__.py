"""Carries gRPC and HTTP, without knowing what the messages mean.

Both gRPC transports implement one port, whose messages are bytes. The native one is faster. grpcio is the fallback
where the Rust crate in native/ was not built (docs/adr/0012-the-native-transport.md). Start at calls.py.

    calls.py         the port: methods, calls, streams, listeners and clients
    native.py        the native transport, which dispatches its thread's events on the event loop
    native_calls.py  its calls and streams
    grpcio.py        the transport on grpc.aio
    grpcio_bursts.py starts its waiting checks together
    health.py        the gRPC health service
    fair_limit.py    limits open streams fairly among connections
    addresses.py     the hosts and addresses of listeners
    open_files.py    the process's limit of open files
    http/            the HTTP/1.1 server
"""
