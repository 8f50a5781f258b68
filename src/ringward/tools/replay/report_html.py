"""Formats the outcome of a replay as one self-contained HTML page without scripts."""

from __future__ import annotations

from collections.abc import Iterator
from html import escape

from ringward.text.escapes import printable
from ringward.tools.replay.report_text import (
    change_text,
    facts_until_now,
    group_text,
    notes_of,
    question_texts,
    result_text,
)
from ringward.tools.replay.summary import FlipGroup, GroupKey, ReplaySummary, answer_text

_MAX_OPEN = 50  # on a page with more rows, the groups start collapsed

_HEAD = """<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<title>Whose access changes</title>
<style>
:root { color-scheme: light dark; --line: #8884; --bad: #b3261e; --new: #8a5a00; --good: #1e7b34 }
@media (prefers-color-scheme: dark) { :root { --bad: #ff8a80; --new: #ffc766; --good: #7bd88f } }
body { font: 15px/1.5 system-ui, sans-serif; max-width: 75rem; margin: 2rem auto; padding: 0 1rem }
h1 { font-size: 1.4rem; margin-bottom: .3rem }
.result { font-weight: 600 }
.lost, .fails { color: var(--bad) }
.gained { color: var(--new) }
.same { color: var(--good) }
summary { cursor: pointer; font-size: 1.05rem; padding: .4rem 0 }
details { border-top: 1px solid var(--line); overflow-x: auto }
table { border-collapse: collapse; width: 100%; min-width: 50rem; margin-bottom: 1rem }
th, td { text-align: left; vertical-align: top; padding: .3rem .8rem .3rem 0; border-top: 1px solid var(--line) }
td { overflow-wrap: anywhere }
th, td:nth-child(3) { white-space: nowrap }
th:last-child, td:last-child { text-align: right; padding-right: 0 }
.notes { opacity: .85; white-space: pre-wrap; margin-bottom: 1.5rem }
</style>
</head>
<body>
"""


def html_text(summary: ReplaySummary) -> Iterator[str]:
    """Yield the page in parts."""
    asked = f"under {summary.schema}" if summary.schema else "under its latest schema"
    yield _HEAD
    yield "<h1>Whose access changes</h1>\n"
    yield f'<p class="result {"same" if summary.is_unchanged else "lost"}">{_escaped(result_text(summary))}</p>\n'
    yield f"<p>Answered by {_escaped(summary.node)} {_escaped(asked)}.</p>\n"
    yield f'<div class="notes">{_escaped(chr(10).join(notes_of(summary)))}</div>\n'
    groups = summary.in_order()
    is_short = sum(len(group.listed) for _, group in groups) <= _MAX_OPEN
    for key, group in groups:
        yield from _group(key, group, is_open=is_short, has_tenant=len(summary.tenants) > 1)
    yield "</body>\n</html>\n"


def _group(key: GroupKey, group: FlipGroup, *, is_open: bool, has_tenant: bool) -> Iterator[str]:
    yield f"<details{' open' if is_open else ''}>"
    yield f"<summary><b>{_escaped(f'{key.entity_type} {key.permission}')}</b>: "
    yield f'<span class="{key.change}">{_escaped(group_text(key, group))}</span></summary>\n'
    yield "<table><thead><tr><th>Subject</th><th>Entity</th><th>Answer</th><th>Reason</th><th>Until now by</th>"
    yield "<th>Checks</th></tr></thead><tbody>\n"
    for question, listed in group.listed.items():
        subject, entity = question_texts(question, has_tenant=has_tenant)
        flip = listed.flip
        answer = f"{answer_text(flip.before)} → {answer_text(flip.after)}"
        cells = (subject, entity, answer, flip.reason, facts_until_now(listed), str(listed.checks))
        yield f"<tr>{''.join(f'<td>{_escaped(cell)}</td>' for cell in cells)}</tr>\n"
    yield "</tbody></table>\n"
    if rest := group.checks - group.listed_checks:
        yield f"<p>{rest} more {change_text(key.change, rest)}; they are not listed.</p>\n"
    yield "</details>\n"


def _escaped(text: str) -> str:
    return escape(printable(text))
