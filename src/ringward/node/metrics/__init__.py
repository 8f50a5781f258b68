"""Declares the metrics of docs/reference/metrics.md.

A metric is a function that reads a component's own counters when the metrics are collected. No label names a tenant.

    catalogue.py       declares all metrics; has those of findings, Watch, health, the loop, listeners and telemetry
    calls.py           requests, admission, evaluations, the tenant index and the cache
    cluster.py         routing, membership and peers
    store.py           the store, its pools and replica, and garbage collection
    measurements.py    measures what no component counts by itself
    parts.py           the components that the metrics read

Start at catalogue.py.
"""
