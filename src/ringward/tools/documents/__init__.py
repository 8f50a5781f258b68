"""Reads the files that users give to commands, within limits of size, with errors that name the file.

    documents.py   reads a whole file, URL or standard input
    text_file.py   reads and writes files of any size as streams
    not_json.py    explains comments and fences around JSON

Start at documents.py.
"""
