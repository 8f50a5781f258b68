"""Measures Ringward, alone or beside Permify, SpiceDB and OpenFGA; ``ringward bench`` runs it.

Systems get the same data, and must agree on some answers before they are measured. They then take turns, so that
noise on the machine affects all of them alike. Start at runner.py. The manual explains the method in
``bench/README.md``, and has the figures in ``docs/performance.md``.

A *system* is a server or cluster under test: Ringward, its *baseline* (another build of Ringward), or a *peer* (another
product). A *workload* is a dataset with operations on it. A *sample* is one measurement of one workload on one system,
and a *turn* takes one sample of every system. A *new* check was not asked before, so its answer cannot be cached.

    workloads/      the datasets, and the operations that are sent to them
    systems/        starts each system, and encodes operations as its requests
    load/           sends requests on a schedule; generator.py runs that in separate processes
    report/         figures, tables, plots, and the comparison with targets.toml
    suites/         benchmarks with their own set-up, such as --large, --aged and ``ringward bench application``

    shared types    operations.py, options.py, results.py; typed_values.py reads JSON and TOML into dataclasses
    special loads   write_loads.py (a busy neighbour, an import), tenant_index.py (loading and limiting the index);
                    growth.py records how the database grows during an import; rate_search.py finds highest rates
    load tests      trials.py tests a running cluster against a user's targets; verdict.py judges each trial
    the machine     machine.py and node_metrics.py take readings; cpu_limit.py and priorities.py share out the CPU
    small programs  engine_cost.py, cache_memory.py, client_cost.py, grants_cost.py, key_cost.py and sync_cost.py run
                    with ``python -m``
"""
