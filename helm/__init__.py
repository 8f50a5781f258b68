"""Generates the files of the Helm chart that derive from other sources.

The chart itself is the folder ringward/. Both generators take ``--check``, which fails if a file is out of date.

    generate.py       writes values.schema.json, files/defaults.json and the tables of the chart's README
    values_file.py    parses values.yaml, with the comment that documents each value
    schema.py         builds the JSON schema from the values and from Ringward's settings table
    dashboards/       defines the Grafana dashboards, and has a generator of its own

Start at generate.py.
"""
