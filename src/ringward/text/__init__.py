"""Reads, parses and escapes text that may come from untrusted sources.

JSON and YAML are read within limits of size and depth, and errors name the file and line where possible.

Reading:   encoding.py decodes by the byte-order mark; limits.py has the limits; secret_files.py recognizes keys, which
           no error may quote; placeholders.py recognizes ``${TOKEN}`` in place of a value.
Parsing:   located_yaml.py keeps the line of each value, and field_reader.py reads typed fields from its tree;
           value_forms.py parses durations, sizes and lists.
Printing:  escapes.py makes text safe for terminals, CI logs and spreadsheets.
Memory:    memory_limit.py finds the limit that a size in percent refers to.

Start at located_yaml.py.
"""
