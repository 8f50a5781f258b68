"""Finds the options of an import that have no effect on its input."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from ringward.tools.transfer.files.columns import column_name, references_in
from ringward.tools.transfer.files.reading import FileOptions, InputShape


def unused_options(options: FileOptions, shape: InputShape) -> Iterator[str]:
    """Yield a warning for each option that has no effect.

    It skips ``--where``, which is an error if it cannot apply.

    Args:
        shape: The shape of the whole input, which is known after ``check_columns``.
    """
    if not shape.has_table:
        yield from _without_effect({"columns": options.columns, "delimiter": options.delimiter}, "is not CSV or TSV")
    if not shape.has_times:
        given = {
            "time-zone": options.time_zone,
            "date-format": options.date_format,
            "end-inclusive": options.end_inclusive,
        }
        yield from _without_effect(given, "has no column for a start or an end")
    named = {
        "row": references_in(options.templates),
        "start-column": [options.start_column] if options.start_column else [],
        "end-column": [options.end_column] if options.end_column else [],
        "ignore-column": options.ignored_columns,
    }
    if not shape.columns:
        given_for_columns = {**named, "row": options.templates, "skip-unmatched": options.skip_unmatched}
        yield from _without_effect(given_for_columns, "has no columns")
        return
    for option, names in named.items():
        for name in dict.fromkeys(names):
            # A table's columns can be given by number, which is not among the names.
            is_number = shape.has_table and name.isdecimal() and option != "ignore-column"
            if not (is_number or column_name(name) in shape.columns):
                yield f"--{option} names the column {name!r}, which no row has; check its spelling"


def _without_effect(given: Mapping[str, object], reason: str) -> Iterator[str]:
    return (f"--{option} has no effect: the input {reason}" for option, value in given.items() if value)
