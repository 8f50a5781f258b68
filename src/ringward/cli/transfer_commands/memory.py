"""Tunes Python's garbage collector for commands that handle millions of rows."""

from __future__ import annotations

import gc
from functools import partial

import click

_YOUNG_OBJECTS = 200_000  # batches are many tuples without cycles; by default a fifth of the time goes into collections


def collect_garbage_rarely() -> None:
    """Raise the collector's threshold until the current command ends."""
    click.get_current_context().call_on_close(partial(gc.set_threshold, *gc.get_threshold()))
    gc.set_threshold(_YOUNG_OBJECTS)
