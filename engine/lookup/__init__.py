"""Lists the entities or subjects of a permission, and turns a permission into a filter on rows.

A list has exactly the ids that single checks would allow, in byte order. It is computed in *windows*, consecutive
ranges of ids, so memory does not grow with its length. The ids of a window that may be allowed are its *candidates*.
Set algebra decides most of them, and checks decide the rest (docs/adr/0006).

    entities.py          lists entities, in these steps:
      reverse_expand.py    turns the permission into an expression over sets of entities
      candidates.py        says where the ids of each leaf of that expression come from
      closure.py           finds the intermediate sets, such as the subject's groups
      windows.py           evaluates the expression over one window
    subjects.py          lists subjects: equations.py builds equations over sets of subjects, solver.py solves them
    paging.py            splits windows into parts, and caches them for further pages
    traversal.py         records what a lookup reads, which decides how long its windows stay cached
    filters.py           builds list filters; columns.py tracks the rows whose column may differ from its relation

Start at entities.py.
"""
