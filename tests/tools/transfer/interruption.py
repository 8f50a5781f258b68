"""Interrupts an import in this process."""

from contextlib import contextmanager

import pytest

from ringward.tools.transfer.writing import BatchWriter


@contextmanager
def interrupted(*, after):
    """Lets an import make so many writes, and interrupts it before it has recorded the last."""
    write = BatchWriter.write
    batches = []

    def counted(writer, items):
        batches.append(items)
        if len(batches) <= after:
            refused = write(writer, items)
        if len(batches) >= after:
            raise KeyboardInterrupt
        return refused

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(BatchWriter, "write", counted)
        yield
