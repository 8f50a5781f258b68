"""Implements the protocol between nodes, with its client and its server.

Both ends of a call prove that they know the cluster key. A forwarded call either succeeds or ends without an answer,
and then the called node answers itself (docs/adr/0021-forwarding-in-frames.md). An *ask* is one forwarded call, and a
*frame* is a batch of asks or answers. Start at forwarding.py, and follow a call down the first group.

    forwarding.py       turns a request into a call, and the response into results
    peers.py, peer.py   keep one stream to each peer; breaker.py stops calls to one that fails or is slow
    stream.py           batches calls into frames, and matches the answers with them
    client.py           opens connections, and makes the calls that are not forwarded requests

    service.py          serves the peer port
    request_handler.py  answers the frames of one stream

    handshake.py        authenticates both ends
    admin.py            both ends of the calls that fetch a report from a node, or drain one
    node_info.py, wire.py, settings.py  values, messages and limits
"""
