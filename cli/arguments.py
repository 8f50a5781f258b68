"""Defines the types of command-line arguments: documents, and the text forms of data."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Any, TypeVar

import click

from ringward.model.errors import InvalidRequest
from ringward.text.documents import STANDARD_INPUT, read_document

DOCUMENT_PATH = click.Path(allow_dash=True, readable=False)
"""The type of arguments for ``read_document``: shells complete file names for it."""

_T = TypeVar("_T")

if TYPE_CHECKING:
    _ParamType = click.ParamType[Any]
else:
    _ParamType = click.ParamType  # takes no parameter before click 8.4


class TextForm(_ParamType):
    """The type of arguments that a function reads; its InvalidRequest becomes an error of the command line."""

    def __init__(self, parse: Callable[[str], Any], name: str) -> None:
        self.name = name
        self._parse = parse

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """What the function makes of a text."""
        if not isinstance(value, str):
            return value
        try:
            return self._parse(value)
        except InvalidRequest as error:
            self.fail(str(error), param, ctx)


def texts_to(parse: Callable[[str], _T], texts: Iterable[str]) -> Iterator[_T]:
    """What a function reads from each text, and from each line of standard input in the place of ``-``.

    Ends the command for a text that is malformed.
    """
    for text in texts:
        lines = [text]
        try:
            if text == STANDARD_INPUT:
                lines = [line for line in read_document(text).text.splitlines() if line.strip()]
            for line in lines:
                yield parse(line)
        except InvalidRequest as error:
            raise click.UsageError(str(error)) from error
