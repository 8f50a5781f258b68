"""Compiles the text of a schema in the permission language.

Compiling uses no store and no network. Each error has its line and column, in one wording for clients of the API and
one for people.

    compiler.py, compiled.py             the entry point, and the ``CompiledSchema`` that it returns
    source.py, tokens.py, syntax/        text positions, the lexer, and the parser and printers
    names.py, rewrites.py                resolve names and permission expressions
    renames.py                           checks the ``renamed from`` clauses
    both_names.py, rename_steps.py       list both names of a rename, and describe the versions that start and end it
    reach.py, components.py              find the types of subject that each member can allow
    rules/                               compiles and evaluates CEL rules
    faults.py, warnings.py               collect errors, and find likely mistakes
    declarations.py                      finds what a stored version declares, without compiling it
    dependencies.py, restrictions.py     find what depends on each member, and which rows restrict access
    admission.py, orphans.py, grants.py  relate data to a schema: valid writes, orphaned rows, conditions
    unsafe_changes.py                    finds the orphans that lift bans, and the revived rows that grant

Start at compiler.py.
"""
