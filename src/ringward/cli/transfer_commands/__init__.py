"""Defines the commands that move data into and out of a node, and that verify it.

These modules handle options, progress and exit codes. The package ``ringward.tools.transfer`` does most of the work.

import_data.py     import, from a file or an export folder
import_target.py   writes the schema of an imported file
import_permify.py  import, from Permify's database
export.py          export
compare.py         compare: a node against an export or another node
reconcile.py       reconcile: a tenant against an application's database
sync.py            sync: follows the tables of such a database
memory.py          tunes the garbage collector for millions of rows

Start at export.py, then read import_data.py.
"""
