"""Interrupts an import in this process."""

from contextlib import contextmanager

import pytest

from ringward.tools.transfer.writing import BatchWriter


@contextmanager
def interrupted(*, after):
    """Lets an import make so many writes, and interrupts it before it has recorded the last."""
    batches = []

    def counted(write):
        def writing(writer, items):
            batches.append(items)
            if len(batches) <= after:
                outcome = write(writer, items)
            if len(batches) >= after:
                raise KeyboardInterrupt
            return outcome

        return writing

    with pytest.MonkeyPatch.context() as patch:
        for name in ("write", "write_plain"):
            patch.setattr(BatchWriter, name, counted(getattr(BatchWriter, name)))
        yield
