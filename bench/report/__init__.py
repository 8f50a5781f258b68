"""Turns the results of a run into figures, tables and plots, and compares them with targets.

A row's figure is the median of its samples. A row in which too many requests failed misses its targets, however fast
the others were. Start at report.py, which writes the files of a report.

    figures.py    computes the figures of each sample and row; tables.py and plots.py present them
    targets.py    reads targets.toml, and decides which targets a run meets
    compare.py    shows what changed between two runs
    shares.py     compares the CPU time of each request shape with the baseline's
    overload.py   the schedule, figures and table of --overload
    scale_out.py  the figures and tables of --scale-out
"""
