"""Defines the Grafana dashboards, and generates their JSON.

Every panel says what healthy looks like, and what to do otherwise.

    panels.py                                        the types that describe a dashboard
    overview.py, cluster.py, storage.py, node.py     one dashboard each
    now.py, calls.py                                 the overview's row of numbers, and its selectors of calls
    garbage.py                                       the storage dashboard's rows on size and garbage collection
    drawing.py                                       converts a dashboard to Grafana's JSON
    generate.py                                      writes the files into the chart, or checks them

Start at panels.py.
"""
