"""Serves the API as JSON over HTTP, at the paths of the contract's ``google.api.http`` annotations.

REST calls pass the same admission, validation and handlers as gRPC calls. The HTTP server is in transport/http/.
Starlette serves only the routes that are not API calls.

    API calls      host.py routes them; checks.py serves checks, calls.py the other RPCs, and authzen/ AuthZEN;
                   exchange.py reads a body and writes the response; long_lines.py prints large stream messages
    web pages      origins.py refuses the requests of other sites' pages, and has the CORS headers
    JSON           json_form.py, with the fast paths json_reader.py and json_printer.py
    unknown input  field_policy.py refuses or logs it; field_names.py finds it
    empty lists    empty_lists.py refuses those that would make a delete match everything
    other routes   console/, health.py, description.py

Start at host.py.
"""
