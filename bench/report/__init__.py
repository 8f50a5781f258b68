"""Turns the results of a run into figures, tables and plots, and compares them with targets.

A *row* holds the samples of one workload on one system. A *figure* is a number such as the p99 or the CPU time of a
request; a row's figure is the median of its samples. A *measure* is a number that belongs to no row, such as the time
to start. A row in which too many requests failed misses its targets, however fast the other requests were.
Start at report.py, which writes the files of a report.

    figures.py    computes the figures of each sample and row; tables.py and plots.py present them
    targets.py    reads targets.toml, and decides which targets a run meets
    compare.py    shows what changed between two runs
    shares.py     compares the CPU time of each request shape with the baseline's
    imports.py    the table of an import's rate as the database grows
    overload.py   the schedule, figures and table of --overload
    scale_out.py  the figures and tables of --scale-out

trial_tables.py has the table of a load test of a running cluster.
"""
