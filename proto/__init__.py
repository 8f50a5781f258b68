"""Holds the wire contracts: the .proto files, the modules generated from them, and their generators.

Generated files (``*_pb2.py``, ``*_pb2.pyi``, ``openapi.json``) are committed, and never edited by hand. With
``--check``, a generator only reports whether its output is up to date.

    base/v1/                             the Permify-compatible API
    ringward/v1/                         Ringward's additional services
    dispatch/v1/                         the calls between nodes
    cel/, google/, pprof/, validate/     messages of other projects' formats
    served.py                            lists the files whose services a node offers to clients
    generate.py, openapi/                write the Python modules and the OpenAPI document
    generate_client.py, generate_go.py   write the messages of the Python and Go clients

Start at base/v1/service.proto.
"""
