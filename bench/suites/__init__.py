"""Holds the benchmarks that set up their own databases and nodes, instead of running workloads through the runner.

They measure only Ringward and its baseline, and report named figures instead of rows of samples.
Start at large_tenant.py, beside_jobs.py, many_tenants.py, read_lease.py or application.py; each runs one benchmark.

    --large      large_tenant.py measures how cost grows with a tenant's size; large_node.py measures one node for it
    --jobs       beside_jobs.py measures how much each job of jobs.py, such as an import, delays checks;
                 job_callers.py sends these checks
    both         large_database.py fills PostgreSQL with one large tenant, and changes it by SQL
    --tenants    many_tenants.py compares the cost of a check with many small tenants and with one
    --lease      read_lease.py compares checks with and without the read lease, at three distances from the database
    both         loaded_tenants.py runs nodes that hold small tenants in memory
    --telemetry  telemetry.py compares a bare node with nodes that trace, encrypt, authenticate and log their checks
    --aged       aged_database.py compares a database that has a long past with a young one; aged_calls.py has the calls
    application  application.py measures a SQLAlchemy application; application_writer.py is its writing process
"""
