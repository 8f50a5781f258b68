"""Serves the API over gRPC and REST: admits, validates and answers requests, and turns errors into statuses.

The *contract* is the API as the files in ``proto/`` define it. Both transports share the same admission, validation,
handlers and table of errors. A call is authenticated and admitted before its request is parsed.

    listeners   grpc_host.py and rest/ serve clients, and share context.py; operations/ serves operators;
                tls.py, health.py, reflection.py
    admission   limits/ admits the call, once the package auth has identified the caller; observation/ reports it;
                abandoned_calls.py reports the calls that expire before that
    requests    services.py makes an endpoint of each RPC; headers.py, validation.py, request_cache.py,
                ignored_input.py
    handlers    rpc/ for all services, checks/ for the batched path of checks;
                atomic_change.py, bundle_changes.py and convert_schema.py convert their messages
    responses   errors.py, streams.py; acknowledgement.py makes writes wait out the read lease
    settings    settings.py

Start at services.py, then grpc_host.py. For the path of a check, start at checks/.
"""
