"""Sends requests on a schedule, and records their latencies and errors.

At a fixed rate, latency counts from a request's intended start, so a stall is charged for every request that it
delays. Start at load.py, which has the schedules and the open and closed loops.

    timer.py    wakes the open loop more precisely than the event loop's timers do
    h2load.py   measures peak rates with the program h2load instead
    latency.py  encodes latencies as HDR histograms for the results

saturation.py records when the generator itself had no CPU time to spare.
"""
