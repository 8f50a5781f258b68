"""Collects the errors of a schema, and formats them for people."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import groupby
from typing import Self

from ringward.model.errors import AuthzError, ErrorCode, InvalidSchema, drop_tracebacks
from ringward.text.escapes import one_line

MAX_FAULTS = 50
"""How many errors of a schema are reported. One more then says that there are too many."""


class Faults:
    """Collects the errors of the parser and the compiler.

    If there are any, leaving its ``with`` block raises them as one; see ``combined``.

    Args:
        all_errors: Whether to continue after the first error.
    """

    def __init__(self, *, all_errors: bool = True) -> None:
        self.found: list[InvalidSchema] = []
        self._limit = MAX_FAULTS + 1 if all_errors else 1

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        if self.found and (error is None or isinstance(error, AuthzError)):
            raise combined(self.found) from None

    def add(self, *errors: InvalidSchema) -> None:
        """Record errors.

        Raises InvalidSchema once the limit is reached, and at every call after that.
        """
        for error in errors[: self._limit - len(self.found)]:
            drop_tracebacks(error)
            self.found.append(error)
        if len(self.found) == self._limit:
            raise combined(self.found) from None

    @contextmanager
    def catching(self) -> Iterator[None]:
        """Record the error that a block raises, and continue after the block."""
        try:
            yield
        except InvalidSchema as error:
            self.add(error)


def combined(errors: Sequence[InvalidSchema]) -> InvalidSchema:
    """Return the first error, with all of them as its ``faults``, in source order."""
    faults = sorted(errors[:MAX_FAULTS], key=lambda each: (each.file, each.line, each.column))
    # ``Faults`` keeps one error beyond the limit. That one gives its position to a note that there are more.
    for last in errors[MAX_FAULTS:]:
        message = "too many errors; the others are not shown"
        note = InvalidSchema(
            message, line=last.line, column=last.column, code=ErrorCode.SCHEMA_PARSE, source_line=last.source_line
        )
        note.file = last.file
        note.place = last.place
        faults.append(note)
    return errors[0].with_faults(faults)


def schema_problems(error: InvalidSchema, source: str = "") -> list[str]:
    """Return a report of several lines for each file with errors.

    Args:
        source: The file to name for errors that have none.
    """
    return [
        "\n".join([f"{one_line(file)}: the schema is not valid", *map(_report, faults)])
        for file, faults in groupby(error.faults, lambda each: each.file or source)
    ]


def likely_cause(error: InvalidSchema) -> str:
    """Return the likely cause of an error, which commands and editors add to it; empty if none is known.

    It is not part of the advice, which the API returns too.
    """
    if error.message == "expected token to be RELATION, PERMISSION, ATTRIBUTE, got RULE instead":
        return "a rule cannot be inside an entity; put it after the `}` that closes the entity"
    if error.source_line.lstrip().startswith("```"):
        return "remove the Markdown fence (```) around the schema"
    return ""


def _report(error: InvalidSchema) -> str:
    notes = (likely_cause(error), error.place and f"at {one_line(error.place)}")
    return "\n  ".join([error.explain(plainly=True), *filter(None, notes)])
