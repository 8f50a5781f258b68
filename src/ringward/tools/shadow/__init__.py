"""Relays an application's calls to one system, and compares its answers with those of a second one.

The *primary*, or first system, serves the application; the *second* only gets copies of calls to the Permission
service. Either may be Permify or Ringward. The application gets the primary's answers unchanged, and never waits for a
comparison. Calls are compared in a separate process; if that falls behind, calls are skipped and counted.

    relay       relay.py passes bytes on; http1_observer.py and http2_observer.py find the calls in copies of them;
                observed.py queues these for the comparing process
    compare     answers.py decodes a call, system.py repeats it, comparing.py compares, report.py counts
    explain     difference.py finds the cause, with known_differences.py; scenario.py writes a validation file with
                the schema, the data and the checks on which the systems disagree
    writes      writes.py applies Ringward's rules for requests to the writes that the primary accepted
    roll back   token_filter.py removes Ringward's snap tokens from calls, for an application that returns to Permify

Start at relay.py, then read comparing.py.
"""
