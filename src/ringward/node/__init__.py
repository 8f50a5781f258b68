"""Builds and runs a node: the composition root, which alone chooses implementations and connects them.

The parts are opened as nested context managers, so they close in reverse order, also if the start fails. Optional
dependencies, such as the PostgreSQL driver and OpenTelemetry, are imported only when the settings need them.

    assembly       node.py opens what settings.py names, and assembly.py connects it; stores.py, transports.py,
                   check_stack.py, services.py, decision_log.py and erasure.py build one part each;
                   start_checks.py tries them before a migration
    cluster        cluster.py joins and leaves the ring, cluster_admin.py handles operators' calls
    monitoring     operating.py serves metrics and health, metrics/ declares the metrics, exporting.py sends
                   telemetry, load.py, activity.py and busiest_tenants.py report the load, faults/ finds the
                   node's own faults, overview/ judges the cluster
    upkeep         housekeeping.py removes old rows, memory.py tunes the process's memory
    for commands   maintenance.py (migrations, repair), simulation.py (a set clock)

Start at ``open_node`` in node.py.
"""
