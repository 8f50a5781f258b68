"""Finding the files of the decision log for an erasure."""

import os

import pytest

from ringward.decision_log.erasing import _files_of


def test_a_log_that_cannot_be_looked_at_is_not_taken_for_absent(tmp_path, monkeypatch):
    log, stat = tmp_path / "decisions.jsonl", os.stat

    def refuse(path, **options):
        if str(path) == str(log):
            raise PermissionError(13, "Permission denied")
        return stat(path, **options)

    assert _files_of(log, set()) == {}
    monkeypatch.setattr(os, "stat", refuse)
    with pytest.raises(PermissionError):
        _files_of(log, set())
