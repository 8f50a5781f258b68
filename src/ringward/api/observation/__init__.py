"""Reports each call to the metrics, the log and traces.

Observers see the start and the end of a call on any transport, also if it is refused or its client leaves.

    observation.py  the observer interfaces, and the record that notifies them for a call or a group of calls
    slow_calls.py   logs slow calls, with where their time went
    loop_meter.py   measures whether the node lacks CPU or waits for the database
    traces.py       starts a span for each sampled call

Start at observation.py.
"""
