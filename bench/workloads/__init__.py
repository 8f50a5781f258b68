"""Generates the datasets of the benchmark, and the operations that are sent to them.

All randomness is seeded, so every system gets the same data and the same sequence of operations. The possible questions
about a dataset are divided into disjoint *parts*. Workloads that share a dataset usually draw from different parts, so
that none finds another's answers cached.
Start at workload.py, which defines a workload, then catalogue.py, which lists and selects them.

    the drive       drive.py generates a document store; drive_operations.py and sessions.py send requests to it
    its variants    expiring.py adds grants that expire; large.py copies it into a tenant of any size;
                    small_tenants.py copies a tiny one to many tenants; aged.py gives it a long past
    request shapes  applications.py has three schemas with data; requests.py and questions.py send requests to them
    extreme shapes  shapes.py: deep nesting, wide groups and fan-out; company.py: nested groups of 20 000 people;
                    long_lists.py: lookups with thousands of results
    a user's own    recorded.py holds the checks of ``ringward bench checks``

answers.py compares the systems' answers to a workload before it is measured.
"""
