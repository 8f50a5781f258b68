"""Overlapping listings are split into disjoint parts."""

from __future__ import annotations

from collections import Counter

from hypothesis import given
from hypothesis import strategies as st

from ringward.engine.lookup.windows import disjoint
from ringward.storage.reads import EntitiesHolding, Listing, WithAttribute

_listings = st.lists(
    st.builds(
        EntitiesHolding,
        entity_type=st.just("doc"),
        relation=st.sampled_from(["parent", "viewer"]),
        subject_type=st.just("folder"),
        subject_relation=st.sampled_from(["", "member"]),
        subject_ids=st.lists(st.sampled_from("abcdef"), min_size=1, max_size=6, unique=True),
    )
    | st.builds(WithAttribute, entity_type=st.just("doc"), name=st.sampled_from(["public", "size"])),
    max_size=6,
)


def subjects_of(listing: Listing) -> Counter[tuple[str, ...]]:
    """What a listing looks at."""
    match listing:
        case EntitiesHolding(entity_type, relation, subject_type, subject_relation, subject_ids):
            return Counter((entity_type, relation, subject_type, subject_relation, one) for one in subject_ids)
        case _:
            return Counter()


@given(_listings)
def test_each_listing_is_the_union_of_its_parts_and_no_subject_is_in_two(listings: list[Listing]) -> None:
    parts = disjoint(listings)
    assert len(parts.numbers) == len(listings)
    for listing, numbers in zip(listings, parts.numbers, strict=True):
        own = [parts.listings[number] for number in numbers]
        assert sum(map(subjects_of, own), Counter()) == subjects_of(listing)
        if not isinstance(listing, EntitiesHolding):
            assert own == [listing]
    looked_at = sum(map(subjects_of, parts.listings), Counter())
    assert all(times == 1 for times in looked_at.values())


def test_the_overlap_of_two_listings_is_a_separate_part() -> None:
    viewed = EntitiesHolding("doc", "parent", "folder", "", ["a", "b", "c"])
    edited = EntitiesHolding("doc", "parent", "folder", "", ["b"])
    held = EntitiesHolding("doc", "owner", "user", "", ["b"])
    parts = disjoint([viewed, held, edited])
    ids = [list(part.subject_ids) for part in parts.listings if isinstance(part, EntitiesHolding)]
    assert sorted(ids) == [["a", "c"], ["b"], ["b"]]
    assert [sorted(ids[number] for number in numbers) for numbers in parts.numbers] == [
        [["a", "c"], ["b"]],
        [["b"]],
        [["b"]],
    ]
