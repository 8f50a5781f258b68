"""Builds the OpenAPI document from the .proto files: their HTTP bindings, validation rules and comments.

``proto/generate.py`` writes the result to ``openapi.json``, which a node serves unchanged.

    document.py  the operations, their errors, and the whole document
    schemas.py   messages as JSON Schemas
    comments.py  the comments of the .proto files
    examples.py  an example request for each operation
    authzen.py   AuthZEN's endpoints, which have no .proto file

Start at document.py.
"""
