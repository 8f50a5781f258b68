"""The gRPC transports for clients and peers: the asyncio side of the native one, and grpc.aio's servers."""
