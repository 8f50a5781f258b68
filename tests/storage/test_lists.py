"""Merging sorted runs: the result, and how little of the runs is read."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from ringward.storage.lists import Merge, SortedRun
from ringward.storage.reads import IdRange

_runs = st.lists(st.sets(st.text("abc", min_size=1, max_size=4), max_size=30), max_size=6)


def merged(runs: list[set[str]], beyond: str, about: int, most: int) -> tuple[IdRange, int]:
    """Part of the list, and how many rows were read for it."""
    merge = Merge([SortedRun("all", str(number), beyond) for number in range(len(runs))], about, max_portion=most)
    read = 0
    while merge.pending:
        rows = [
            (place, one)
            for place, run in enumerate(merge.pending, 1)
            for one in sorted(one for one in runs[int(run.key)] if one > run.last)[: merge.portion]
        ]
        assert merge.portion <= most
        read += len(rows)
        merge.add(merge.pending, [place for place, _ in rows], [one for _, one in rows])
        merge.end_round()
    return merge.result(), read


@given(runs=_runs, beyond=st.text("abc", max_size=2), about=st.integers(1, 9), most=st.integers(1, 9))
def test_parts_join_up_to_the_union_of_the_runs(runs: list[set[str]], beyond: str, about: int, most: int) -> None:
    expected = sorted({one for run in runs for one in run if one > beyond})
    found: list[str] = []
    through: str | None = beyond
    while through is not None:
        part, _ = merged(runs, through, about, most)
        assert part.through is None or len(part.ids) == about
        found += part.ids
        through = part.through
    assert found == expected


def test_a_part_reads_little_more_than_its_length_of_one_long_run_or_of_many() -> None:
    long = {f"{n:05}" for n in range(10_000)}
    assert merged([long], "", 100, 1000)[1] <= 101
    many = [{f"{n:05}" for n in range(start, 10_000, 100)} for start in range(100)]
    part, read = merged(many, "", 100, 1000)
    assert len(part.ids) == 100
    assert read <= 500
