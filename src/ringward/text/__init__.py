"""Reads, parses and escapes text that may come from untrusted sources.

Documents, JSON and YAML are read within limits of size and depth, and errors name the file and line where possible.

Reading:   documents.py reads a whole file, URL or standard input; text_file.py reads and writes files of any size as
           streams; encoding.py decodes a whole text; limits.py has the limits; secret_files.py
           recognizes keys, which no error may quote; placeholders.py recognizes ``${TOKEN}`` in place of a value.
Parsing:   located_yaml.py keeps the line of each value, and field_reader.py reads typed fields from its tree;
           value_forms.py parses durations, sizes and lists; not_json.py explains comments and fences around JSON.
Printing:  escapes.py makes text safe for terminals, CI logs and spreadsheets.
Memory:    memory_limit.py finds the limit that a size in percent refers to.

Start at documents.py.
"""
