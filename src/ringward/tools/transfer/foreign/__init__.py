"""Translates the schemas and relationships of SpiceDB and OpenFGA.

What has no exact translation is refused with its file and line, since leaving it out would change answers. Names are
mapped by fixed rules, so rows that are imported later need only the translated schema.

A Ringward relationship cannot have a condition (in SpiceDB, a caveat). So such a relationship becomes a *grant*: an
entity between the resource and the subject, which stores the condition's values and evaluates it as a rule.

    files         store_file.py reads *store files*, the YAML in which both systems keep a schema and its
                  relationships; assertions.py reads their tests
    parsers       spicedb.py with spicedb_composition.py (imports and partials), openfga.py with openfga_json.py;
                  both read the tokens of tokens.py
    translation   translation.py collects and prints the schema, with expressions.py, all_arrows.py (``.all()``)
                  and conditions.py (conditions become rules)
    rows          names.py maps names, and grants.py builds the rows of grants

Start at store_file.py, then read translation.py.
"""
