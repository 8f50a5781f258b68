"""Replays recorded checks under another schema through a node, and reports whose access would change.

A check whose answer changes is a flip. One that cannot be compared is reported as not judged, and never as unchanged.

    record_reader.py, batches.py   read log files, and batch their checks
    comparison.py, summary.py      call the node and find the flips, and count them
    reports.py                     has the formats; report_text.py and report_html.py word the summary

Start at comparison.py.
"""
