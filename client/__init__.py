"""Calls a node over gRPC: connection, paging, retries and the text forms of data and schemas."""
