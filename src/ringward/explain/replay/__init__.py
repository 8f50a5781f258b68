"""Evaluates recorded checks again under another schema, and reports whose access would change.

A check is replayed at its recorded snapshot while that can be read, and otherwise at the newest. A check whose answer
changes is a flip. One that cannot be compared is reported as not judged, and never as unchanged.

    on the node      replayer.py evaluates checks; masked_rules.py makes rules fail that need masked context data;
                     draft_rows.py reads the rows that a draft's renames have yet to copy, also for impact/
    in the command   record_reader.py reads log files, batches.py batches the checks, comparison.py calls the
                     node and finds the flips, summary.py counts them
    reports          reports.py has the formats; report_text.py and report_html.py word the summary

Start at comparison.py, or at replayer.py for the node's side.
"""
