"""Parses, edits and prints the text of a schema.

Every node of the syntax tree has its span in the text, so errors point at their cause, and edits keep comments and
layout. The lexer is ../tokens.py.

    parser.py, grammar.lark, ast.py       the parser, its grammar, and the syntax tree
    recovery.py                           resumes after a syntax error
    syntax_errors.py, foreign_syntax.py   word the errors, with hints for the languages of SpiceDB and OpenFGA
    printer.py                            prints the shown and canonical texts
    partial.py                            applies partial writes

Start at grammar.lark, then read parser.py.
"""
