"""Relays calls to one system and compares its answers with those of a second one.

The application gets the primary's answers unchanged, and never waits for a comparison. Calls are compared in a
separate process, and skipped and counted if that falls behind.

    relay       relay.py passes bytes on; http1_observer.py and http2_observer.py find the calls in copies of them;
                observed.py queues these for the comparing process
    compare     answers.py decodes a call, system.py repeats it, comparing.py compares, report.py counts
    explain     difference.py finds the cause, with known_differences.py; scenario.py saves it as a validation file
    roll back   token_filter.py removes Ringward's snap tokens from calls to Permify

Start at relay.py, then read comparing.py.
"""
